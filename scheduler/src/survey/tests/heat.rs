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
