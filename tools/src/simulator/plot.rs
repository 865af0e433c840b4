//! An SVG plot of a scenario: the size and the leaders of each store over time.

use std::fmt::Write;

use super::play::{Played, StoreSample};

const WIDTH: f64 = 860.0;
const HEIGHT: f64 = 220.0;
/// Space for titles and numbers.
const MARGIN: f64 = 60.0;
/// Maximum number of points per line.
const POINTS_MAX: usize = 430;

/// Draws one line per store.
#[must_use]
pub fn plot(name: &str, played: &Played) -> String {
    let (width, height) = (WIDTH + 2.0 * MARGIN, 2.0 * (HEIGHT + MARGIN) + MARGIN);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"{MARGIN}\" y=\"24\" font-size=\"16\">{}</text>\n",
        escaped(name)
    );
    let gib = |store: &StoreSample| store.bytes as f64 / f64::from(1 << 30);
    panel(&mut svg, played, "GiB per store", MARGIN, &gib);
    panel(&mut svg, played, "leaders per store", HEIGHT + 2.0 * MARGIN, &|store| store.leaders as f64);
    svg.push_str("</svg>\n");
    svg
}

fn panel(svg: &mut String, played: &Played, title: &str, top: f64, value: &dyn Fn(&StoreSample) -> f64) {
    let samples = &played.samples;
    let highest = samples.iter().flat_map(|sample| &sample.stores).map(value).fold(0.0, f64::max).max(1.0);
    let seconds = samples.last().map_or(1, |sample| sample.at_s.max(1)) as f64;
    let (bottom, right) = (top + HEIGHT, MARGIN + WIDTH);
    let _ = writeln!(
        svg,
        "<path d=\"M{MARGIN} {top}V{bottom}H{right}\" fill=\"none\" stroke=\"black\"/>\n\
         <text x=\"{MARGIN}\" y=\"{}\">{title}, at most {highest:.1}</text>\n\
         <text x=\"{right}\" y=\"{}\" text-anchor=\"end\">{seconds} s</text>",
        top - 6.0,
        bottom + 16.0
    );
    let stores = samples.last().into_iter().flat_map(|sample| &sample.stores);
    for (nth, store) in stores.map(|store| store.store).enumerate() {
        let mut line = String::new();
        for sample in samples.iter().step_by(samples.len().div_ceil(POINTS_MAX).max(1)) {
            let Some(known) = sample.stores.iter().find(|known| known.store == store) else { continue };
            let x = MARGIN + sample.at_s as f64 / seconds * WIDTH;
            let _ = write!(line, "{x:.1},{:.1} ", bottom - value(known) / highest * HEIGHT);
        }
        // Neighbouring stores have clearly different colours.
        let hue = nth * 137 % 360;
        let _ = writeln!(
            svg,
            "<polyline points=\"{}\" fill=\"none\" stroke=\"hsl({hue} 70% 40%)\" stroke-width=\"1.5\">\
             <title>store {store}</title></polyline>",
            line.trim_end()
        );
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
