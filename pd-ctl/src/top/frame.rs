//! One frame: the health status first, then the reasons for it, then the details.

use api::{Check, Severity};
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Clear, Paragraph};

use super::cluster_data::ClusterData;
use super::screen::{Page, Screen};
use super::strip;
use super::tables;
use super::theme::{Theme, Tone};
use crate::{health, units};

/// Data older than this is shown as old. An event arrives every second.
const STALE_MS: u64 = 3_000;

/// Indent of a continued line, in columns.
const INDENT: usize = 2;

pub fn draw(frame: &mut Frame<'_>, cluster_data: &ClusterData, screen: &Screen, theme: Theme, now_ms: u64) {
    let area = frame.area();
    let (width, height) = (usize::from(area.width), usize::from(area.height));
    let strip_height = if height >= 16 && screen.page != Page::Keys { 2 } else { 0 };
    // The reasons get a quarter of the screen, and the lines that the page does not need.
    let spare = height.saturating_sub(2 + usize::from(strip_height) + wanted(cluster_data, screen));
    let reasons = reasons(cluster_data, theme, now_ms, width, (height / 4).max(spare).max(1));
    let [head, why, middle, keys, foot] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(u16::try_from(reasons.len()).unwrap_or(0)),
        Constraint::Min(0),
        Constraint::Length(strip_height),
        Constraint::Length(1),
    ])
    .areas(area);
    frame.render_widget(
        Paragraph::new(shortened(first_line(cluster_data, screen, theme, now_ms), width, theme)),
        head,
    );
    frame.render_widget(Paragraph::new(reasons), why);
    let lines = usize::from(middle.height);
    // Data that members report about themselves needs no leader.
    let is_of_last_leader = cluster_data.is_leaderless() && screen.page != Page::Members;
    let mut body = Vec::new();
    if is_of_last_leader && lines > 0 {
        body.push(Line::from(clipped(&age_of_rows(cluster_data, now_ms), width)));
    }
    let lines = lines.saturating_sub(body.len());
    body.extend(match screen.page {
        Page::Overview => overview(cluster_data, screen, theme, now_ms, width, lines),
        Page::Stores => tables::stores(cluster_data, screen, theme, width, lines),
        Page::Operators => tables::operators(cluster_data, screen, now_ms, width, lines),
        Page::Keys => key_space(cluster_data, screen, theme, width, lines),
        Page::Members => tables::members(cluster_data, screen, theme, width, lines),
    });
    if is_of_last_leader || now_ms.saturating_sub(cluster_data.received_ms) > STALE_MS {
        let old = theme.style(Tone::Unknown);
        body.iter_mut().flat_map(|line| &mut line.spans).for_each(|span| span.style = old);
    }
    frame.render_widget(Paragraph::new(body), middle);
    if strip_height > 0 {
        let legend = if is_of_last_leader { "as the last leader saw them" } else { strip::legend(theme) };
        let title = Line::from(Span::styled(clipped(&format!("KEYS  {legend}"), width), bold()));
        frame.render_widget(Paragraph::new(vec![title, strip::line(&cluster_data.map, width, theme)]), keys);
    }
    frame.render_widget(Paragraph::new(footer(screen, width)), foot);
    if let Some(pane) = &screen.pane {
        draw_pane(frame, pane, screen.scroll);
    }
}

/// Number of lines that the page needs.
fn wanted(cluster_data: &ClusterData, screen: &Screen) -> usize {
    let (stores, operators) = (cluster_data.live_stores().count(), cluster_data.open_operators().count());
    let rows = match screen.page {
        Page::Overview => stores + 1 + operators.max(1),
        Page::Stores => stores,
        Page::Operators => operators.max(1),
        Page::Keys => cluster_data.map.trouble.len() + 3,
        Page::Members => cluster_data.members.len(),
    };
    rows + 1 + usize::from(cluster_data.is_leaderless())
}

/// The age of the rows that only a leader can report.
fn age_of_rows(cluster_data: &ClusterData, now_ms: u64) -> String {
    match cluster_data.rows_age_ms(now_ms) {
        Some(age) => format!("Old: as the last leader saw it, {} ago.", units::duration(age)),
        None => "Old: as the last leader saw it.".to_owned(),
    }
}

/// The health status, its age and its source. The most important facts come first, because narrow screens cut
/// off the end.
fn first_line(cluster_data: &ClusterData, screen: &Screen, theme: Theme, now_ms: u64) -> Line<'static> {
    let health = &cluster_data.health;
    let age = now_ms.saturating_sub(cluster_data.received_ms);
    let (shape, tone) = theme.severity(cluster_data.health_status());
    let word = cluster_data.health_status().map_or("no status yet", Severity::word);
    let fresh = if age > STALE_MS { theme.style(Tone::Unknown) } else { theme.style(tone) };
    let pulse = match (&cluster_data.broken, screen.paused) {
        (_, true) => "paused",
        (Some(_), _) if age > STALE_MS => "reconnecting",
        _ if cluster_data.received_ms == 0 => "connecting",
        _ if age > STALE_MS => "no news",
        _ => "live",
    };
    let is_old = age > STALE_MS && cluster_data.received_ms > 0;
    let mut facts =
        vec![if is_old { format!("{pulse}, {} old", units::duration(age)) } else { pulse.to_owned() }];
    facts.push(match (&health.leader, health.no_leader_since_ms) {
        (Some(leader), _) => match &health.shadow {
            Some(shadow) => format!("shadow of {} as of {}", shadow.of, units::clock(shadow.read_ms)),
            None => format!("leader {leader} term {}", health.term),
        },
        (None, Some(since)) => format!("no leader since {}", units::clock(since)),
        (None, None) => "no leader known".to_owned(),
    });
    // The list of problems below shows the rest.
    let learning = health.heard.filter(|_| health.is_learning());
    facts.extend(match learning {
        Some(received) => {
            Some(format!("learning, {} known", units::percent(received.regions_permille.into())))
        }
        None => health::missing_reports(health),
    });
    if !health.by_leader && !health.member.is_empty() {
        facts.push(format!("view of {}", health.member));
    }
    facts.extend(cluster_data.broken.as_ref().filter(|_| age > STALE_MS && !screen.paused).cloned());
    facts.extend(health.cluster_id.as_ref().map(|id| format!("cluster {id}")));
    let rest = units::plain(&format!("  {}", facts.join("  ")));
    Line::from(vec![
        Span::styled(format!("{shape} {word}"), fresh.add_modifier(Modifier::BOLD)),
        Span::raw(rest),
    ])
}

/// The problems, in at most `most` lines, and the last change of the leader.
fn reasons(
    cluster_data: &ClusterData,
    theme: Theme,
    now_ms: u64,
    width: usize,
    most: usize,
) -> Vec<Line<'static>> {
    let mut lines: Vec<Line<'static>> = Vec::new();
    let checks: Vec<&Check> = cluster_data.health.entries().iter().map(|entry| entry[0]).collect();
    for (at, check) in checks.iter().enumerate() {
        // The last line is reserved for the number of remaining problems.
        let room = most.saturating_sub(lines.len() + usize::from(at + 1 < checks.len()));
        // A problem is shown in full if the others still fit.
        let others: usize = checks[at + 1..].iter().map(|it| reason(it, theme, now_ms, width).len()).sum();
        let whole = whole_reason(check, theme, now_ms, width);
        let shown = match whole.len() + others <= most.saturating_sub(lines.len()) {
            true => whole,
            false => reason(check, theme, now_ms, width),
        };
        if shown.len() > room {
            lines.push(Line::from(format!("  and {} more: pd-ctl status", checks.len() - at)));
            break;
        }
        lines.extend(shown);
    }
    if let Some(change) = cluster_data.change.as_ref().filter(|_| lines.len() < most) {
        lines.push(Line::from(Span::styled(
            format!("  {}", units::plain(change)),
            theme.style(Tone::Attention),
        )));
    }
    lines.truncate(most);
    lines.into_iter().map(|line| shortened(line, width, theme)).collect()
}

/// The three texts of a problem: its severity, the summary with its age, and the cause with the next command.
fn texts(check: &Check, theme: Theme, now_ms: u64) -> [String; 3] {
    let (shape, _) = theme.severity(Some(check.severity));
    let muted = if check.muted_until_ms.is_some() { " (muted)" } else { "" };
    let head = format!("  {shape} {}{muted}", check.severity);
    let since = check.since_ms.map(|since| format!(" ({})", units::duration(now_ms.saturating_sub(since))));
    let summary = units::plain(&format!(" {}{}", check.summary, since.unwrap_or_default()));
    let mut behind = Vec::new();
    behind.extend(check.cause.as_ref().map(|cause| format!("because of {cause}")));
    behind.extend(check.next.first().cloned());
    [head, summary, units::plain(&behind.join("  "))]
}

/// A problem in full, on as many lines as it needs.
fn whole_reason(check: &Check, theme: Theme, now_ms: u64, width: usize) -> Vec<Line<'static>> {
    let [head, summary, behind] = texts(check, theme, now_ms);
    let (_, tone) = theme.severity(Some(check.severity));
    let short = reason(check, theme, now_ms, width);
    if short.len() < 2 && head.chars().count() + summary.chars().count() <= width {
        return short;
    }
    let mut lines: Vec<Line<'static>> = folded(&[format!("{head}{summary}")], width.saturating_sub(2))
        .into_iter()
        .map(|line| match line.strip_prefix(&head) {
            Some(rest) => {
                Line::from(vec![Span::styled(head.clone(), theme.style(tone)), Span::raw(rest.to_owned())])
            }
            None => Line::from(format!("  {line}")),
        })
        .collect();
    if !behind.is_empty() {
        lines.extend(folded(&[format!("      {behind}")], width).into_iter().map(Line::from));
    }
    lines
}

/// A problem on one line. On a narrow screen, the cause and the next command are on a second line.
fn reason(check: &Check, theme: Theme, now_ms: u64, width: usize) -> Vec<Line<'static>> {
    let [head, summary, behind] = texts(check, theme, now_ms);
    let (_, tone) = theme.severity(Some(check.severity));
    let first = vec![Span::styled(head.clone(), theme.style(tone)), Span::raw(summary.clone())];
    if behind.is_empty() {
        return vec![Line::from(first)];
    }
    if head.chars().count() + summary.chars().count() + behind.chars().count() + 2 <= width {
        let rest = Span::raw(format!("  {behind}"));
        return vec![Line::from([first, vec![rest]].concat())];
    }
    vec![Line::from(first), Line::from(format!("      {behind}"))]
}

/// Stores above, operators below. Each list gets as many lines as possible, and at least a few.
fn overview(
    cluster_data: &ClusterData,
    screen: &Screen,
    theme: Theme,
    now_ms: u64,
    width: usize,
    lines: usize,
) -> Vec<Line<'static>> {
    let running = cluster_data.open_operators().count();
    let for_operators = (running + 1).clamp(2, (lines / 3).max(2));
    let for_stores = lines.saturating_sub(for_operators).min(cluster_data.live_stores().count() + 1);
    let mut body = tables::stores(cluster_data, screen, theme, width, for_stores);
    // In the overview, only the list of stores has a selected row.
    let quiet = Screen::without_selection();
    body.extend(tables::operators(cluster_data, &quiet, now_ms, width, lines.saturating_sub(for_stores)));
    body
}

fn key_space(
    cluster_data: &ClusterData,
    screen: &Screen,
    theme: Theme,
    width: usize,
    lines: usize,
) -> Vec<Line<'static>> {
    let map = &cluster_data.map;
    let mut body = vec![
        Line::from(Span::styled(clipped(&format!("KEYS  {}", strip::legend(theme)), width), bold())),
        strip::line(map, width, theme),
        Line::default(),
    ];
    let header = ["FROM", "TO", "REGIONS", "IN TROUBLE", "ASK"];
    let rows = map.trouble.iter().map(|(cell, trouble)| {
        let at = usize::try_from(*cell).unwrap_or(usize::MAX);
        let key = |at: usize| map.keys.get(at).cloned().unwrap_or_default();
        let ask = trouble.example.map_or("no region".to_owned(), |region| format!("why region {region}"));
        let regions = map.regions.get(at).copied().unwrap_or(0);
        [
            key(at),
            key(at.saturating_add(1)),
            units::grouped(regions),
            units::grouped(trouble.regions + trouble.holes),
            ask,
        ]
        .map(Span::raw)
        .to_vec()
    });
    body.extend(tables::table(
        &header,
        rows.collect(),
        &[40, 40, 12, 12, 40],
        screen.row,
        width,
        lines.saturating_sub(3),
    ));
    body
}

fn footer(screen: &Screen, width: usize) -> Line<'static> {
    let text = match (&screen.search, &screen.notice) {
        (Some(typed), _) => format!("/{typed}_"),
        (None, Some(notice)) => notice.clone(),
        (None, None) => {
            "g o/s/p/k/m pages  j k rows  w why  / search  y copy URL  Space hold  ? help  q quit".to_owned()
        }
    };
    Line::from(Span::styled(
        clipped(&units::plain(&text), width),
        Style::new().add_modifier(Modifier::REVERSED),
    ))
}

fn draw_pane(frame: &mut Frame<'_>, lines: &[String], scroll: usize) {
    let area = frame.area();
    let lines = folded(lines, usize::from(area.width));
    let room = pane_room(area.height);
    let height = u16::try_from(lines.len().min(room) + 2).unwrap_or(u16::MAX).max(3).min(area.height);
    let pane = Rect { y: area.y + area.height.saturating_sub(height + 1), height, ..area };
    let first = scroll.min(lines.len().saturating_sub(room));
    let last = (first + room).min(lines.len());
    let title = match lines.len() > room {
        true => format!(" Esc closes  j k: lines {} to {last} of {} ", first + 1, lines.len()),
        false => " Esc closes ".to_owned(),
    };
    let text: Vec<Line<'_>> = lines[first..last].iter().map(|line| Line::from(line.as_str())).collect();
    let block = Block::new().borders(Borders::TOP | Borders::BOTTOM).title(title);
    frame.render_widget(Clear, pane);
    frame.render_widget(Paragraph::new(text).block(block), pane);
}

/// Number of lines of the pane that fit on a screen of this height. The health status and the footer stay
/// visible, and the pane has two borders.
fn pane_room(height: u16) -> usize {
    usize::from(height.saturating_sub(4)).max(1)
}

pub fn scroll_max(pane: &[String], width: u16, height: u16) -> usize {
    folded(pane, usize::from(width)).len().saturating_sub(pane_room(height))
}

/// Wraps long lines at the width of the screen, between words if possible.
fn folded(lines: &[String], width: usize) -> Vec<String> {
    let mut folded = Vec::new();
    for line in lines {
        let line = units::plain(line);
        let indent = line.chars().take_while(|letter| *letter == ' ').count() + INDENT;
        // On very narrow screens, an indent would leave no space for the text.
        let indent = if indent * 2 > width { 0 } else { indent };
        let mut rest: Vec<char> = line.chars().collect();
        while rest.len() > width.max(1) {
            let at = rest[..=width].iter().rposition(|letter| *letter == ' ').filter(|at| *at > indent);
            let cut = at.unwrap_or(width.max(1));
            let tail = rest.split_off(cut);
            folded.push(rest.into_iter().collect());
            let tail = tail.into_iter().skip_while(|letter| *letter == ' ');
            rest = std::iter::repeat_n(' ', indent).chain(tail).collect();
        }
        folded.push(rest.into_iter().collect());
    }
    folded
}

/// Shortens a line to the width of the screen, and marks that something was left out.
fn shortened(line: Line<'static>, width: usize, theme: Theme) -> Line<'static> {
    let length = |line: &Line<'_>| line.spans.iter().map(|span| span.content.chars().count()).sum::<usize>();
    if length(&line) <= width {
        return line;
    }
    let more = if theme.unicode { "…" } else { "..." };
    let mut room = width.saturating_sub(more.chars().count());
    let mut spans = Vec::new();
    for span in line.spans {
        let content: String = span.content.chars().take(room).collect();
        room -= content.chars().count();
        spans.push(Span::styled(content, span.style));
    }
    spans.push(Span::raw(clipped(more, width)));
    Line::from(spans)
}

pub fn clipped(text: &str, width: usize) -> String {
    text.chars().take(width).collect()
}

pub fn bold() -> Style {
    Style::new().add_modifier(Modifier::BOLD)
}
