//! An async runtime beside the main one, for work that must not share its queues.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// Unlike a plain runtime, it may be dropped within an async task.
pub struct SideRuntime(Option<Runtime>);

impl SideRuntime {
    pub fn start(builder: &mut Builder) -> io::Result<Self> {
        Ok(Self(Some(builder.enable_all().build()?)))
    }

    pub fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes the runtime").handle()
    }
}

impl Drop for SideRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
