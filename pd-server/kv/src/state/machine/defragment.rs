//! Returns the free pages of the state's file to the disk, by copying the rest into a new generation.

use std::io;
use std::sync::Arc;

use tokio::sync::oneshot::Sender;
use tracing::{info, warn};

use super::Machine;
use crate::state::usage::FILE_FACTOR;

/// The Raft log needs some of the disk meanwhile.
const SPARE_BYTES: u64 = 64 << 20;

impl Machine {
    /// Serves the requests of [`crate::state::StateView::defragment`], once compaction has finished.
    pub(super) fn defragment_if_asked(&mut self) -> io::Result<()> {
        if self.swept_before < self.tables.compacted() {
            return Ok(());
        }
        let asked = std::mem::take(&mut *self.shared.defragmentations.lock());
        // A caller that has given up may have asked the next member, and they must not all pause together.
        if asked.iter().all(Sender::is_closed) {
            return Ok(());
        }

        let is_done = match self.tables.bytes_to_defragment()? {
            Some(used) => self.space.free().bytes > FILE_FACTOR * used + SPARE_BYTES && self.defragment()?,
            None => true,
        };
        for caller in asked {
            let _ = caller.send(is_done);
        }
        Ok(())
    }

    /// Returns false if the copy has failed, which changes nothing.
    fn defragment(&mut self) -> io::Result<bool> {
        match self.tables.copy_to(&self.next_path()?, &self.space) {
            Ok(copy) => self.next_generation(copy)?,
            Err(error) => {
                warn!(%error, "the state was not defragmented");
                return self.generations.remove(self.generation + 1).map(|()| false);
            }
        }
        self.shared.replace_by_copy(Arc::clone(&self.tables));
        info!(bytes = self.tables.bytes_on_disk()?, "the state was defragmented");
        Ok(true)
    }
}
