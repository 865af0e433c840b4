//! Random numbers that depend only on a seed.

/// The generator SplitMix64.
#[derive(Clone, Debug, Default)]
pub struct Chance(pub u64);

impl Chance {
    /// A number from 0 up to, but without, 1.
    pub fn part(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ mixed >> 31) >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub fn below(&mut self, end: u64) -> u64 {
        (self.part() * end as f64) as u64
    }

    /// A normally distributed number with mean 0 and standard deviation 1.
    pub fn normal(&mut self) -> f64 {
        (-2.0 * (1.0 - self.part()).ln()).sqrt() * (std::f64::consts::TAU * self.part()).cos()
    }

    /// Some of the items, in a random order.
    pub fn draw<T>(&mut self, items: impl IntoIterator<Item = T>, count: usize) -> Vec<T> {
        let mut items: Vec<(u64, T)> = items.into_iter().map(|item| (self.below(1 << 53), item)).collect();
        items.sort_by_key(|(order, _)| *order);
        items.into_iter().take(count).map(|(_, item)| item).collect()
    }
}
