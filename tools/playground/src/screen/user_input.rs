//! Input of the person: keys and signals.

use std::time::Duration;

use anyhow::Result;
use crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserAction {
    KillLeader,
    ToggleZone,
    DrainStore,
    AddStore,
}

/// Receives actions and stop requests. The first stop request asks for an orderly end, the second one ends
/// the program at once.
#[derive(Debug)]
pub struct UserInput {
    actions: mpsc::Receiver<UserAction>,
    stops: watch::Receiver<u32>,
}

/// Limit of waiting actions. Further ones are dropped, since the person can press the key again.
const WAITING_MAX: usize = 16;
/// Interval at which the key thread checks whether the receiver still exists.
const KEY_WAIT: Duration = Duration::from_millis(200);

impl UserInput {
    /// Receives SIGINT and SIGTERM, and keys if `keys` is true.
    pub fn listen(keys: bool) -> Result<UserInput> {
        let (stop, stops) = watch::channel(0);
        let (sender, actions) = mpsc::channel(WAITING_MAX);
        let mut interrupts = signal(SignalKind::interrupt())?;
        let mut terminations = signal(SignalKind::terminate())?;
        let by_signal = stop.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = interrupts.recv() => {}
                    _ = terminations.recv() => {}
                }
                by_signal.send_modify(|count| *count += 1);
            }
        });
        if keys {
            // Reading keys blocks, so it needs a thread. The thread ends when the receiver is dropped.
            std::thread::spawn(move || read_keys(&sender, &stop));
        }
        Ok(UserInput { actions, stops })
    }

    /// Returns the next action. Waits for ever if keys are not read.
    pub async fn next(&mut self) -> UserAction {
        match self.actions.recv().await {
            Some(action) => action,
            None => std::future::pending().await,
        }
    }

    /// The number of stop requests so far.
    pub fn stops(&self) -> watch::Receiver<u32> {
        self.stops.clone()
    }
}

/// Returns after stop request number `count`.
pub async fn stopped(mut stops: watch::Receiver<u32>, count: u32) {
    if stops.wait_for(|stops| *stops >= count).await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn read_keys(sender: &mpsc::Sender<UserAction>, stop: &watch::Sender<u32>) {
    while !sender.is_closed() {
        match event::poll(KEY_WAIT) {
            Ok(true) => {}
            Ok(false) => continue,
            Err(_) => return,
        }
        let Ok(Event::Key(key)) = event::read() else { continue };
        if key.kind != KeyEventKind::Press {
            continue;
        }
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('c') if control => stop.send_modify(|count| *count += 1),
            KeyCode::Char('q') => stop.send_modify(|count| *count = (*count).max(1)),
            KeyCode::Char('k') => drop(sender.try_send(UserAction::KillLeader)),
            KeyCode::Char('z') => drop(sender.try_send(UserAction::ToggleZone)),
            KeyCode::Char('d') => drop(sender.try_send(UserAction::DrainStore)),
            KeyCode::Char('a') => drop(sender.try_send(UserAction::AddStore)),
            _ => {}
        }
    }
}
