//! The bands of the heat map.

use super::*;

#[test]
fn a_hot_region_has_its_own_band_until_it_falls_silent() {
    let mut scene = Scene::new(3, 20_000);
    assert_eq!(heat_bands(&scene.planner.reader(), scene.now), []);
    for (nth, report) in scene.reports.iter_mut().enumerate() {
        // Only twice the load of the others, and a tiny part of all load.
        (report.flow.bytes_written, report.interval_s) = (if nth == 12_345 { 120 } else { 60 }, 60);
    }
    scene.beat_regions();
    let bands = heat_bands(&scene.planner.reader(), scene.now);
    assert!(bands.len() < 130 && bands.is_sorted_by_key(|band| &band.start), "{}", bands.len());
    let hot = bands.iter().position(|band| band.rates[0] > 1.5).unwrap();
    assert_eq!(bands[hot].region, Some((RegionId(12_346), StoreId(1))));
    assert_eq!([&bands[hot].start, &bands[hot + 1].start], ["k012345", "k012346"]);
    assert_eq!(heat_bands(&scene.planner.reader(), scene.now.after_ms(180_000)), []);
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(4))]

    /// With this many Regions, most pages lie inside one band.
    #[test]
    fn each_band_has_the_mean_load_of_its_regions(regions in 40_000..50_000_u64, step in 1..997_u64) {
        let mut scene = Scene::new(3, regions);
        for (nth, report) in (0..).zip(&mut scene.reports) {
            (report.flow.bytes_read, report.interval_s) = (nth * step % 997 + nth / 100, 1);
        }
        scene.beat_regions();
        let bands = heat_bands(&scene.planner.reader(), scene.now);
        let band_of = |report: &RegionReport| bands.partition_point(|band| band.start <= report.meta.start_key);
        for (band, reports) in bands.iter().zip(scene.reports.chunk_by(|a, b| band_of(a) == band_of(b))) {
            let sum: u64 = reports.iter().map(|report| report.flow.bytes_read).sum();
            assert!((band.rates[1] - sum as f32 / reports.len() as f32).abs() < 0.01, "{band:?}");
            assert!(reports.len() as u64 <= if band.region.is_some() { 1 } else { regions.div_ceil(96) });
        }
        assert_eq!(bands.iter().filter_map(|band| band.region).count(), 12);
    }
}
