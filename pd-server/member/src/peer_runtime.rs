//! The async runtime for connections between members.
//!
//! It has a thread of its own, so that Raft messages do not share the queues of the threads that serve clients.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

pub struct PeerRuntime(Option<Runtime>);

impl PeerRuntime {
    pub fn start() -> io::Result<Self> {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("members").enable_all().build()?;
        Ok(Self(Some(runtime)))
    }

    pub fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes the runtime").handle()
    }
}

impl Drop for PeerRuntime {
    fn drop(&mut self) {
        // A plain drop waits for the tasks, and panics on a thread of another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
