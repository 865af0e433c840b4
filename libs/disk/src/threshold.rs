//! Sizes and intervals at which rare work begins, such as purging log files. A simulated run is too short to
//! reach the usual values, so it draws smaller ones. Without the feature `sim`, they are constants.

/// A value that the simulation may lower.
#[derive(Clone, Copy, Debug)]
pub struct Threshold {
    pub name: &'static str,
    pub usual: u64,
    /// The smallest value with which the code must still work.
    pub smallest: u64,
}

#[cfg(feature = "sim")]
static CHOOSE: std::sync::OnceLock<Box<dyn Fn(Threshold) -> u64 + Send + Sync>> = std::sync::OnceLock::new();

impl Threshold {
    #[inline]
    pub fn get(self) -> u64 {
        #[cfg(feature = "sim")]
        if let Some(choose) = CHOOSE.get() {
            return choose(self);
        }
        self.usual
    }

    /// Lets `choose` decide all thresholds of this process. Only the first call has an effect.
    #[cfg(feature = "sim")]
    pub fn choose_with(choose: impl Fn(Threshold) -> u64 + Send + Sync + 'static) {
        CHOOSE.get_or_init(|| Box::new(choose));
    }
}
