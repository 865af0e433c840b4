//! Only a fault or the operator ends a process. Nothing panics, and every start succeeds unless the disk has
//! no space at all.

use std::mem::take;
use std::panic::PanicHookInfo;

use sim_os::{End, Host};

use crate::node::Node;
use crate::report::{self, violation};

pub fn watch_for_panics() {
    std::panic::set_hook(Box::new(|panic| match Host::current() {
        Some(host) if reports_failed_sync(host, panic) => {}
        Some(host) => violation!("{} {panic}", host.name()),
        None => {
            eprintln!("the simulation itself {panic}");
            sim_os::exit(1)
        }
    }));
}

/// raft-engine reports a failed sync of its directory only by a panic. Unless the process catches it, it
/// aborts, which `is_final` does not allow.
fn reports_failed_sync(host: Host, panic: &PanicHookInfo<'_>) -> bool {
    panic.location().is_some_and(|place| place.file().ends_with("file_pipe_log/pipe.rs"))
        && panic.payload_as_str().is_some_and(|message| message.contains("Input/output error"))
        && host.change_disk(|disk| disk.has_failed_sync)
}

/// Judges the end of a process. Returns whether it must not be started again.
pub fn is_final(node: &Node, end: &End) -> bool {
    let (has_failed_sync, has_lacked_space) =
        node.host.change_disk(|disk| (take(&mut disk.has_failed_sync), take(&mut disk.has_lacked_space)));
    if has_failed_sync {
        report::count_fault("failed sync");
    }
    match end {
        End::Crashed(_) => false,
        End::Returned(Ok(())) if node.is_terminated() => false,
        End::Exited | End::Returned(Err(_)) if has_failed_sync => false,
        // Only a running process can wait for space, and only until it is asked to stop.
        End::Returned(Err(_)) if has_lacked_space && !node.has_started() => false,
        End::Exited if has_lacked_space && node.is_terminated() => false,
        End::Returned(Err(_)) if node.state.lock().may_fail && !node.has_started() => false,
        End::Returned(Ok(())) if node.state.lock().is_leaving => true,
        End::Returned(Err(error)) if node.state.lock().is_leaving && error.contains("removed") => true,
        End::Returned(Err(error)) if node.state.lock().is_superseded && error.contains("was recovered") => {
            true
        }
        End::Returned(_) | End::Exited | End::Aborted => violation!("{} ended by itself: {end:?}", node.name),
    }
}
