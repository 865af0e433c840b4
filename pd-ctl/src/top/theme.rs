//! Words, shapes and colours. Words and shapes alone say everything. Colours are added if the terminal
//! supports them.

use api::{Liveness, NodeState, Severity};
use ratatui::style::{Color, Modifier, Style};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Theme {
    pub colour: bool,
    /// Whether characters beyond ASCII may be used.
    pub unicode: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Ok,
    Attention,
    AtRisk,
    Unknown,
}

impl Theme {
    /// Depends on `NO_COLOR`, `TERM` and the locale.
    pub fn of_environment() -> Theme {
        let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let locale = set("LC_ALL").or_else(|| set("LC_CTYPE")).or_else(|| set("LANG")).unwrap_or_default();
        let locale = locale.to_lowercase();
        let dumb = set("TERM").is_some_and(|term| term == "dumb");
        Theme {
            colour: set("NO_COLOR").is_none() && !dumb,
            unicode: locale.contains("utf-8") || locale.contains("utf8"),
        }
    }

    /// The style of a tone. Colour-blind people can also distinguish blue, yellow, orange and grey.
    pub fn style(self, tone: Tone) -> Style {
        if !self.colour {
            return match tone {
                Tone::AtRisk => Style::new().add_modifier(Modifier::BOLD),
                Tone::Ok | Tone::Attention | Tone::Unknown => Style::new(),
            };
        }
        match tone {
            Tone::Ok => Style::new().fg(Color::Indexed(74)),
            Tone::Attention => Style::new().fg(Color::Indexed(221)),
            Tone::AtRisk => Style::new().fg(Color::Indexed(209)).add_modifier(Modifier::BOLD),
            Tone::Unknown => Style::new().fg(Color::Indexed(247)),
        }
    }

    /// The shape and the tone of a health status. `None` is a status that is not known yet.
    pub fn severity(self, severity: Option<Severity>) -> (&'static str, Tone) {
        let (fine, plain, tone) = match severity {
            Some(Severity::Ok) => ("●", "+", Tone::Ok),
            Some(Severity::Learning) => ("◌", "~", Tone::Unknown),
            Some(Severity::Attention) => ("◆", "*", Tone::Attention),
            Some(Severity::Blocked) => ("■", "#", Tone::Attention),
            Some(Severity::Degraded) => ("▲", "^", Tone::Attention),
            Some(Severity::AtRisk | Severity::Down) => ("✖", "X", Tone::AtRisk),
            None => ("?", "?", Tone::Unknown),
        };
        (if self.unicode { fine } else { plain }, tone)
    }

    pub fn store(self, node_state: NodeState, liveness: Liveness) -> (&'static str, Tone) {
        let (fine, plain, tone) = match (node_state, liveness) {
            (_, Liveness::Down) => ("✖", "x", Tone::AtRisk),
            (_, Liveness::Disconnected) => ("◐", "~", Tone::Attention),
            (NodeState::Removing, Liveness::Connected) => ("↓", "v", Tone::Attention),
            (NodeState::Preparing, Liveness::Connected) => ("↑", "^", Tone::Ok),
            (_, Liveness::Connected) => ("●", "+", Tone::Ok),
            (_, Liveness::Unknown) => ("?", "?", Tone::Unknown),
        };
        (if self.unicode { fine } else { plain }, tone)
    }

    /// A bar of eight characters.
    pub fn bar(self, percent: Option<u64>) -> String {
        let (full, empty) = if self.unicode { ('█', '░') } else { ('#', '.') };
        let Some(percent) = percent else { return "?".repeat(8) };
        let places = usize::try_from((percent.min(100) * 8).div_ceil(100)).unwrap_or(8);
        (0..8).map(|at| if at < places { full } else { empty }).collect()
    }
}
