//! The terminal while `top` uses it. It is always restored, even after a panic.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crossterm::event::Event as Input;
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode};
use crossterm::{cursor, execute};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use tokio::sync::mpsc;

/// Most keys that wait for the screen. Nobody types more between two frames.
const KEYS_MAX: usize = 64;

/// Interval at which the thread that reads keys checks whether it is still needed.
const LOOK: Duration = Duration::from_millis(100);

/// Whether `top` uses the terminal at the moment.
static TAKEN: AtomicBool = AtomicBool::new(false);

/// The terminal in raw mode, on its alternate screen. It is restored when this value is dropped.
pub struct RawTerminal {
    pub terminal: Terminal<CrosstermBackend<io::Stdout>>,
}

impl RawTerminal {
    /// Takes the terminal. After a panic, the terminal is restored before the panic message is printed.
    pub fn take() -> io::Result<RawTerminal> {
        let print_panic = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            give_back();
            print_panic(panic);
        }));
        enable_raw_mode()?;
        TAKEN.store(true, Ordering::SeqCst);
        let entered = execute!(io::stdout(), EnterAlternateScreen, cursor::Hide);
        match entered.and_then(|()| Terminal::new(CrosstermBackend::new(io::stdout()))) {
            Ok(terminal) => Ok(RawTerminal { terminal }),
            Err(error) => {
                give_back();
                Err(error)
            }
        }
    }

    /// Copies a text to the clipboard of the user's own terminal, even if that is on another machine (OSC
    /// 52).
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        let mut stdout = io::stdout();
        write!(stdout, "\u{1b}]52;c;{}\u{7}", STANDARD.encode(text))?;
        stdout.flush()
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        give_back();
    }
}

/// Restores the terminal. Only the first call has an effect, because a panic and the normal end can both call
/// this.
fn give_back() {
    if TAKEN.swap(false, Ordering::SeqCst) {
        // If the terminal is already gone, there is nothing left to do.
        let _ = execute!(io::stdout(), LeaveAlternateScreen, cursor::Show);
        let _ = disable_raw_mode();
    }
}

/// Reads the keys in a separate thread. The thread ends when the terminal is restored or nobody listens.
pub fn keys() -> mpsc::Receiver<Input> {
    let (typed, keys) = mpsc::channel(KEYS_MAX);
    std::thread::spawn(move || {
        while TAKEN.load(Ordering::SeqCst) {
            match crossterm::event::poll(LOOK) {
                Ok(false) => {}
                Ok(true) => {
                    let Ok(input) = crossterm::event::read() else { return };
                    if typed.blocking_send(input).is_err() {
                        return;
                    }
                }
                Err(_) => return,
            }
        }
    });
    keys
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::RawTerminal;

    /// Set in the process that panics.
    const INSIDE: &str = "PD_CTL_TEST_PANICS";

    /// This test runs itself in a pseudo-terminal, where it takes the terminal and panics.
    #[test]
    fn a_panic_restores_the_terminal_before_it_is_printed() {
        if std::env::var_os(INSIDE).is_some() {
            let taken = RawTerminal::take().unwrap();
            assert!(taken.terminal.size().is_err(), "this is the panic");
            return;
        }
        let test = std::env::current_exe().unwrap();
        let name = "top::terminal::tests::a_panic_restores_the_terminal_before_it_is_printed";
        let line = format!("'{}' --exact {name} --nocapture", test.display());
        let script = Command::new("script")
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .env(INSIDE, "1")
            .env("TERM", "xterm")
            .output();
        let Ok(output) = script else {
            assert!(std::env::var_os("CI").is_none(), "`script` is missing: install the package bsdutils");
            println!("skipped: `script` is missing: install the package bsdutils");
            return;
        };
        let shown = String::from_utf8_lossy(&output.stdout);
        let message = shown.find("this is the panic");
        let left = shown.find("\u{1b}[?1049l");
        assert!(left.is_some() && message > left, "{shown}");
        assert_eq!(output.status.code(), Some(101), "{shown}");
    }
}
