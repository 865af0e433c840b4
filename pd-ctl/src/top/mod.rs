//! `top`: shows the cluster live in a terminal, or prints one plain frame.

mod cluster_data;
mod events;
mod feed;
mod frame;
mod screen;
mod strip;
mod tables;
mod terminal;
#[cfg(test)]
mod tests;
mod theme;

use std::io::IsTerminal;
use std::ops::ControlFlow;
use std::time::Duration;

use crossterm::event::{Event as Input, KeyEvent};
use http::Method;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::Failure;
use crate::session::Session;
use crate::{health, units, why};
use cluster_data::ClusterData;
use events::Event;
use feed::FeedEvent;
use screen::{Screen, UserAction};
use terminal::RawTerminal;
use theme::Theme;

/// Interval between two frames while data arrives. After a key, a frame is drawn at once.
const FRAME: Duration = Duration::from_millis(250);

/// The size of a frame if the output is not a terminal.
const USUAL_SIZE: (u16, u16) = (80, 24);

pub fn command() -> Command {
    let work = Work::Flow(|session, args| Box::pin(top(session, args)));
    Command::new(
        "top",
        "",
        "watch the cluster live (a single frame exits with the same code as `status`)",
        work,
    )
    .flag(Flag::switch("once", None, "print one frame of plain text, even on a terminal"))
}

async fn top(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let on_terminal = std::io::stdout().is_terminal() && std::io::stdin().is_terminal();
    if args.is_set("once") || !on_terminal || session.form == Form::Json || args.jq().is_some() {
        return once(&session).await;
    }
    watch(session).await
}

/// Prints one frame without colours, and ends with the exit code of the health status. Only the health status
/// is required. The other data may be missing.
async fn once(session: &Session) -> Result<CommandOutput, Failure> {
    let health::Reported { health, json, endpoint } = health::ask(session).await?;
    let now_ms = units::now_ms();
    let mut cluster_data = ClusterData::default();
    let mut responses = vec![("health", json)];
    for (topic, path) in feed::questions().into_iter().filter(|(topic, _)| *topic != "health") {
        // All data of a frame comes from one member: the one that reported the health status.
        let asked = match &endpoint {
            Some(endpoint) => session.http.ask(endpoint, &Method::GET, &path, None, false).await,
            None => session.http.send(&Method::GET, &path, None, false).await,
        };
        responses
            .extend(asked.ok().filter(|reply| reply.status.is_success()).map(|reply| (topic, reply.body)));
    }
    for (topic, data) in &responses {
        cluster_data.take(&Event { topic: (*topic).to_owned(), data: data.clone() }, now_ms);
    }
    let theme = Theme { colour: false, ..Theme::of_environment() };
    let (width, height) = size();
    let text = plain_frame(&cluster_data, theme, now_ms, width, height)?;
    let json = cluster_data::data(&responses);
    Ok(CommandOutput { code: health.exit_code(), ..CommandOutput::with_json(text, json) })
}

fn size() -> (u16, u16) {
    let on_terminal = std::io::stdout().is_terminal();
    let size =
        crossterm::terminal::size().ok().filter(|(width, height)| on_terminal && *width > 0 && *height > 0);
    size.unwrap_or(USUAL_SIZE)
}

/// A frame as lines of text. The footer with the keys is left out, because nobody can press them.
fn plain_frame(
    cluster_data: &ClusterData,
    theme: Theme,
    now_ms: u64,
    width: u16,
    height: u16,
) -> Result<String, Failure> {
    let cannot = |error: !| Failure::local(format!("{error}\n"));
    let mut terminal = Terminal::new(TestBackend::new(width, height)).map_err(cannot)?;
    let screen = Screen::without_selection();
    terminal.draw(|frame| frame::draw(frame, cluster_data, &screen, theme, now_ms)).map_err(cannot)?;
    let lines = lines(&terminal);
    let body = lines.split_last().map_or(&[][..], |(_, body)| body);
    Ok(body.iter().filter(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect())
}

fn lines(terminal: &Terminal<TestBackend>) -> Vec<String> {
    let buffer = terminal.backend().buffer();
    let row = |y| (0..buffer.area.width).map(|x| buffer[(x, y)].symbol()).collect::<String>();
    (0..buffer.area.height).map(|y| row(y).trim_end().to_owned()).collect()
}

/// Shows the live screen until `q` or a signal.
async fn watch(session: Session) -> Result<CommandOutput, Failure> {
    let theme = Theme::of_environment();
    let broken = |error: std::io::Error| Failure::local(format!("the terminal: {error}\n"));
    let mut hangup = signal(SignalKind::hangup()).map_err(broken)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(broken)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(broken)?;
    let mut taken = RawTerminal::take().map_err(broken)?;

    let (send, mut news) = mpsc::channel(feed::QUEUED_EVENTS_MAX);
    let (respond, mut responses) = mpsc::channel::<WhyResponse>(1);
    let follower = tokio::spawn(feed::follow(session.clone(), send));
    let mut keys = terminal::keys();
    let mut frames = interval(FRAME);
    frames.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut view = View::default();
    let code = loop {
        tokio::select! {
            _ = frames.tick() => {}
            Some(happened) = news.recv() => {
                view.update(happened);
                // The next frame shows it.
                continue;
            }
            Some(response) = responses.recv() => view.screen.responded(response.question, response.lines),
            input = keys.recv() => {
                // The thread that reads the keys has ended, so the terminal is gone.
                let Some(input) = input else { break 0 };
                if let Input::Key(key) = input
                    && view.press(key, &session, &mut taken, &respond).is_break()
                {
                    break 0;
                }
            }
            _ = hangup.recv() => break 129,
            _ = interrupt.recv() => break 130,
            _ = terminate.recv() => break 143,
        }
        view.draw(&mut taken, theme).map_err(broken)?;
    };

    follower.abort();
    drop(taken);
    Ok(CommandOutput { code, ..CommandOutput::words("") })
}

/// What the live screen shows.
#[derive(Default)]
struct View {
    screen: Screen,
    live: ClusterData,
    /// The data from when the user paused the screen. It is shown instead of the live data.
    held: Option<ClusterData>,
}

impl View {
    fn update(&mut self, happened: FeedEvent) {
        match happened {
            FeedEvent::Event(event) => self.live.take(&event, units::now_ms()),
            FeedEvent::Broken(why) => self.live.broken = Some(why),
        }
    }

    /// Handles a key, and breaks if the user quits.
    fn press(
        &mut self,
        key: KeyEvent,
        session: &Session,
        taken: &mut RawTerminal,
        respond: &mpsc::Sender<WhyResponse>,
    ) -> ControlFlow<()> {
        let shown = self.held.as_ref().unwrap_or(&self.live);
        match self.screen.key(key, shown) {
            None => {}
            Some(UserAction::Quit) => return ControlFlow::Break(()),
            Some(UserAction::Why(kind, id)) => ask(session, kind, id, self.screen.ask(), respond.clone()),
            Some(UserAction::Copy(page)) => {
                let url = page_url(session, page);
                let copied = taken.copy(&url).map(|()| format!("copied {url}"));
                self.screen.notice = Some(copied.unwrap_or(url));
            }
        }

        let held = self.held.take();
        self.held = self.screen.paused.then(|| held.unwrap_or_else(|| self.live.clone()));
        ControlFlow::Continue(())
    }

    fn draw(&mut self, taken: &mut RawTerminal, theme: Theme) -> std::io::Result<()> {
        let size = taken.terminal.size()?;
        let pane = self.screen.pane.as_deref().unwrap_or_default();
        self.screen.scroll = self.screen.scroll.min(frame::scroll_max(pane, size.width, size.height));

        let shown = self.held.as_ref().unwrap_or(&self.live);
        let now_ms = units::now_ms();
        taken.terminal.draw(|frame| frame::draw(frame, shown, &self.screen, theme, now_ms))?;
        Ok(())
    }
}

struct WhyResponse {
    /// The number of the question.
    question: u64,
    lines: Vec<String>,
}

/// Requests the reasons in a separate task, so that the screen continues. The screen uses the number of the
/// question to drop outdated responses.
fn ask(session: &Session, kind: &'static str, id: u64, question: u64, respond: mpsc::Sender<WhyResponse>) {
    let session = session.clone();
    tokio::spawn(async move {
        let lines = match why::ask(&session, kind, id, None).await {
            Ok((_, why)) => why::lines(&why, units::now_ms()),
            Err(failure) => failure.words.lines().map(str::to_owned).collect(),
        };
        // The screen may be closed by now.
        let _ = respond.send(WhyResponse { question, lines }).await;
    });
}

fn page_url(session: &Session, page: screen::Page) -> String {
    let endpoint = session.http.endpoints().first().map_or("", String::as_str);
    format!("{endpoint}/dashboard/{}", page.fragment())
}
