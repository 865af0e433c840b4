//! The stored form of the load in one minute.

use prost::Message;
use scheduler::{HeatBand, RegionId, StoreId};

/// Keys are cut after this many groups of nine bytes, which limits a column to about 24 KiB and a day to 34
/// MiB.
const KEY_GROUPS_MAX: usize = 10;

#[derive(Message)]
struct Column {
    #[prost(uint64, tag = "1")]
    at_ms: u64,
    #[prost(message, repeated, tag = "2")]
    bands: Vec<Band>,
}

#[derive(Message)]
struct Band {
    /// The first key begins with this many bytes of the previous one.
    #[prost(uint32, tag = "1")]
    shared: u32,
    #[prost(bytes = "vec", tag = "2")]
    rest: Vec<u8>,
    #[prost(float, repeated, tag = "3")]
    rates: Vec<f32>,
    /// 0 unless the band is one of the hottest Regions.
    #[prost(uint64, tag = "4")]
    region: u64,
    #[prost(uint64, tag = "5")]
    store: u64,
}

pub fn encode(at_ms: u64, bands: &[HeatBand]) -> Vec<u8> {
    let (mut previous, mut stored) = (Vec::new(), Vec::new());
    for band in bands {
        let key = input::key_text::shortened(&band.start, KEY_GROUPS_MAX);
        let shared = key.iter().zip(&previous).take_while(|(a, b)| a == b).count();
        let (region, store) = band.region.map_or((0, 0), |(region, store)| (region.0, store.0));
        stored.push(Band {
            shared: shared as u32,
            rest: key[shared..].to_vec(),
            rates: band.rates.to_vec(),
            region,
            store,
        });
        previous = key;
    }
    Column { at_ms, bands: stored }.encode_to_vec()
}

/// The time and the bands. `None` if the record is broken.
pub fn decode(value: &[u8]) -> Option<(u64, Vec<HeatBand>)> {
    let (Column { at_ms, bands }, mut key) = (Column::decode(value).ok()?, Vec::new());
    let band = |band: Band| {
        key.truncate(band.shared as usize);
        key.extend(band.rest);
        let region = (band.region != 0).then_some((RegionId(band.region), StoreId(band.store)));
        Some(HeatBand { start: key.clone().into(), rates: *band.rates.first_chunk()?, region })
    };
    Some((at_ms, bands.into_iter().map(band).collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_the_largest_columns_takes_less_than_40_mib() {
        let region = Some((RegionId(1 << 40), StoreId(1 << 40)));
        let band = |n: u8| HeatBand { start: vec![n; 4_096].into(), rates: [1.0, 2.0, 3.0], region };
        // 96 shared bands, and 36 hot Regions that each divide one.
        let bands: Vec<HeatBand> = (0..96 + 2 * 36).map(band).collect();
        let value = encode(7, &bands);
        assert!(value.len() * 24 * 60 < 40 << 20, "{}", value.len());
        let (at_ms, read) = decode(&value).unwrap();
        assert_eq!((at_ms, &read[9]), (7, &HeatBand { start: vec![9; 90].into(), ..band(9) }));
    }
}
