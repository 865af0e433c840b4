//! The key space as one row of half blocks. The upper half shows writes, the lower half problems.

use api::KeyMap;
use ratatui::style::{Color, Style};
use ratatui::text::{Line, Span};

use super::theme::{Theme, Tone};

/// Heat from which a cell counts as written. The lowest third of the logarithmic scale is noise.
const WARM: u8 = 85;

/// Ten colours from dark to bright. The steps look even, also for colour-blind people.
const RAMP: [u8; 10] = [17, 18, 24, 60, 66, 102, 143, 179, 221, 229];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Cell {
    heat: Option<u8>,
    trouble: bool,
    busy: bool,
}

/// One row of `width` characters.
pub fn line(map: &KeyMap, width: usize, theme: Theme) -> Line<'static> {
    let cells = cells(map, width);
    if cells.is_empty() {
        return Line::from(Span::styled("not known yet", theme.style(Tone::Unknown)));
    }
    Line::from(cells.into_iter().map(|cell| letter(cell, theme)).collect::<Vec<_>>())
}

pub fn legend(theme: Theme) -> &'static str {
    match (theme.unicode, theme.colour) {
        (true, true) => "above: writes, dark to bright   below: trouble (orange), moving (yellow)",
        (true, false) => "\u{2580} written  \u{2584} trouble  \u{2588} both  \u{25aa} moving  \u{b7} quiet",
        (false, _) => "- written  ! trouble  # both  o moving  . quiet",
    }
}

fn letter(cell: Cell, theme: Theme) -> Span<'static> {
    let warm = cell.heat.is_some_and(|heat| heat >= WARM);
    if theme.colour && theme.unicode {
        let above = cell
            .heat
            .map_or(Color::Indexed(240), |heat| Color::Indexed(RAMP[usize::from(heat) * RAMP.len() / 256]));
        let below = match (cell.trouble, cell.busy) {
            (true, _) => Color::Indexed(209),
            (false, true) => Color::Indexed(221),
            (false, false) => Color::Indexed(236),
        };
        return Span::styled("\u{2580}", Style::new().fg(above).bg(below));
    }
    let (fine, plain) = match (cell.trouble, warm, cell.busy) {
        (true, true, _) => ("\u{2588}", "#"),
        (true, false, _) => ("\u{2584}", "!"),
        (false, _, true) => ("\u{25aa}", "o"),
        (false, true, false) => ("\u{2580}", "-"),
        (false, false, false) => ("\u{b7}", "."),
    };
    let tone = if cell.trouble { Tone::AtRisk } else { Tone::Unknown };
    Span::styled(if theme.unicode { fine } else { plain }, theme.style(tone))
}

/// Distributes the cells of the map over the columns of the screen. A column shows a problem if any of its
/// cells has one.
fn cells(map: &KeyMap, width: usize) -> Vec<Cell> {
    let count = map.regions.len();
    if count == 0 || width == 0 {
        return Vec::new();
    }
    let heat = map.heat.write.cells();
    let mut cells = vec![Cell::default(); width];
    for at in 0..count {
        let first = at * width / count;
        let last = ((at + 1) * width).div_ceil(count).max(first + 1).min(width);
        for cell in &mut cells[first..last] {
            let key = u64::try_from(at).unwrap_or(u64::MAX);
            cell.trouble |= map.trouble.get(&key).is_some_and(|trouble| trouble.regions + trouble.holes > 0);
            cell.busy |= map.ops.get(&key).is_some_and(|ops| *ops > 0);
            let own = heat.get(at).copied().filter(|heat| *heat != 255);
            cell.heat = cell.heat.max(own);
        }
    }
    cells
}

#[cfg(test)]
mod tests {
    use api::{Heat, HeatLane, Trouble};

    use super::{KeyMap, Theme, cells, line};

    fn map() -> KeyMap {
        // Heat 0, 255, 254, 1.
        let write = HeatLane { v: "AP/+AQ==".into(), ..HeatLane::default() };
        KeyMap {
            regions: vec![1; 4],
            heat: Heat { write, ..Heat::default() },
            trouble: [(3, Trouble { regions: 2, ..Trouble::default() })].into(),
            ops: [(1, 1)].into(),
            ..KeyMap::default()
        }
    }

    #[test]
    fn problems_stay_visible_on_narrow_screens() {
        for width in 1..12 {
            let cells = cells(&map(), width);
            assert_eq!(cells.len(), width);
            assert!(cells[width - 1].trouble, "{width}");
        }
        assert!(cells(&map(), 0).is_empty());
    }

    #[test]
    fn letters_alone_tell_it() {
        let text = |unicode| line(&map(), 4, Theme { colour: false, unicode }).to_string();
        assert_eq!(text(false), ".o-!");
        assert_eq!(text(true), "\u{b7}\u{25aa}\u{2580}\u{2584}");
    }
}
