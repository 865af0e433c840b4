//! Writes log lines on a thread of its own, so that a blocked pipe or a stalled disk holds up no other
//! thread.
//!
//! A thread that logs still waits a moment for its line. So the log is complete if the process exits or is
//! killed next.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tracing::warn;

/// With more waiting than this, new lines are dropped.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct LineQueue {
    state: Mutex<State>,
    filled: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: Vec<Vec<u8>>,
    bytes: usize,
    /// The numbers of the last line that was queued, and of the last one that was written.
    queued: u64,
    written: u64,
    /// Since when lines have waited without any being written.
    waiting_since: Option<Instant>,
    dropped: u64,
}

impl LineQueue {
    /// Starts the thread, which runs until the process ends.
    pub fn start(output: impl FnMut(&[u8]) + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let served = Arc::clone(&queue);
        std::thread::Builder::new().name("log".into()).spawn(move || served.serve(output))?;
        Ok(queue)
    }

    /// Takes one line with each write. It waits until that line is written, or the output has been blocked
    /// for `patience`.
    pub fn writer(&self, patience: Duration) -> LineWriter<'_> {
        LineWriter { queue: self, patience }
    }

    /// Waits like a [`LineQueue::writer`] does, for the lines that are queued.
    pub fn flush(&self, patience: Duration) {
        let mut state = self.state.lock();
        let last = state.queued;
        while let Some(since) =
            state.waiting_since.filter(|since| state.written < last && since.elapsed() < patience)
        {
            self.written.wait_until(&mut state, since + patience);
        }
    }

    fn serve(&self, mut output: impl FnMut(&[u8])) {
        loop {
            let mut state = self.state.lock();
            self.filled.wait_while(&mut state, |state| state.lines.is_empty());
            let (lines, dropped) = (std::mem::take(&mut state.lines), std::mem::take(&mut state.dropped));
            state.bytes = 0;
            drop(state);
            lines.iter().for_each(|line| output(line));
            let mut state = self.state.lock();
            state.written += lines.len() as u64;
            state.waiting_since = (state.written < state.queued).then(Instant::now);
            drop(state);
            self.written.notify_all();
            if dropped > 0 {
                warn!(dropped, "log lines were dropped, because the log's pipe or disk was blocked");
            }
        }
    }
}

pub(super) struct LineWriter<'a> {
    queue: &'a LineQueue,
    patience: Duration,
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.queue.state.lock();
        if state.bytes >= BYTES_MAX {
            state.dropped += 1;
            return Ok(line.len());
        }
        state.lines.push(line.to_vec());
        state.bytes += line.len();
        state.queued += 1;
        state.waiting_since.get_or_insert_with(Instant::now);
        drop(state);
        self.queue.filled.notify_one();
        self.queue.flush(self.patience);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const FOREVER: Duration = Duration::from_secs(3_600);

    #[test]
    fn a_line_is_written_before_its_thread_goes_on() {
        let (output, written) = mpsc::channel();
        let queue = LineQueue::start(move |line| output.send(line.to_vec()).unwrap()).unwrap();
        queue.writer(FOREVER).write_all(b"a\n").unwrap();
        assert_eq!(written.try_recv().unwrap(), b"a\n");
    }

    #[test]
    fn a_blocked_output_costs_lines_and_blocks_nobody() {
        let ((output, written), (has_line, blocked)) = (mpsc::sync_channel(0), mpsc::channel());
        let queue = LineQueue::start(move |line| {
            let _ = (has_line.send(()), output.send(line[0]));
        })
        .unwrap();
        let log =
            |number| queue.writer(Duration::from_millis(1)).write_all(&vec![number; BYTES_MAX / 2]).unwrap();
        log(0);
        blocked.recv().unwrap();
        (1..6).for_each(log);
        assert_eq!(queue.state.lock().dropped, 3);
        assert_eq!(written.iter().take(3).collect::<Vec<_>>(), [0, 1, 2]);
    }
}
