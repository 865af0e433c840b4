//! File descriptors, and epoll in the edge-triggered mode that tokio uses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::files::OpenFile;
use crate::host::Host;
use crate::kernel::{self, Errno, Kernel};
use crate::threads::{self, ThreadId};

pub type Fd = i32;

/// A descriptor that is always open and never ready. It stands for the pipe through which tokio receives
/// signals, which is in a static. Real descriptors are lower, and the other simulated ones are higher and
/// never used twice.
pub const INERT: Fd = 1 << 30;

#[derive(Default)]
pub struct Descriptors {
    open: BTreeMap<Fd, (Host, Object)>,
    count: Fd,
    polls: Vec<Poll>,
    /// The poll that watches a descriptor, and the token that it reports.
    watched: BTreeMap<Fd, (usize, u64)>,
}

#[derive(Clone)]
pub enum Object {
    Poll(usize),
    /// An eventfd, which only wakes a poll.
    Waker,
    Socket,
    File(OpenFile),
}

#[derive(Default)]
struct Poll {
    changed: BTreeSet<Fd>,
    waiting: Option<ThreadId>,
}

impl Descriptors {
    /// A number for a descriptor that may be opened later.
    pub fn reserve(&mut self) -> Fd {
        self.count += 1;
        INERT + self.count
    }

    pub fn open_as(&mut self, fd: Fd, host: Host, object: Object) {
        self.open.insert(fd, (host, object));
    }

    pub fn get(&mut self, fd: Fd) -> Result<&mut Object, Errno> {
        self.open.get_mut(&fd).map(|(_, object)| object).ok_or(libc::EBADF)
    }

    fn poll(&mut self, fd: Fd) -> Result<usize, Errno> {
        let Object::Poll(poll) = self.get(fd)? else { return Err(libc::EINVAL) };
        Ok(*poll)
    }
}

impl Kernel {
    pub fn open(&mut self, object: Object) -> Fd {
        let fd = self.descriptors.reserve();
        self.descriptors.open_as(fd, self.host(), object);
        fd
    }

    pub fn open_poll(&mut self) -> Fd {
        self.descriptors.polls.push(Poll::default());
        self.open(Object::Poll(self.descriptors.polls.len() - 1))
    }

    /// A copy of a file has a position of its own, which no caller notices.
    pub fn duplicate(&mut self, fd: Fd) -> Result<Fd, Errno> {
        if fd == INERT {
            return Ok(INERT);
        }
        match self.descriptors.get(fd)?.clone() {
            Object::Socket | Object::Waker => Err(libc::ENOSYS),
            object => Ok(self.open(object)),
        }
    }

    pub fn close(&mut self, fd: Fd) {
        self.descriptors.watched.remove(&fd);
        if let Some((_, Object::Socket)) = self.descriptors.open.remove(&fd) {
            self.close_socket(fd);
        }
    }

    pub fn close_all(&mut self, host: Host) {
        let open = self.descriptors.open.iter().filter(|(_, (owner, _))| *owner == host);
        open.map(|(fd, _)| *fd).collect::<Vec<_>>().into_iter().for_each(|fd| self.close(fd));
    }

    /// Makes a poll report `token` for a descriptor, or stop watching it.
    pub fn watch(&mut self, poll: Fd, fd: Fd, token: Option<u64>) -> Result<(), Errno> {
        let poll = self.descriptors.poll(poll)?;
        self.descriptors.watched.remove(&fd);
        if let Some(token) = token.filter(|_| fd != INERT) {
            self.descriptors.watched.insert(fd, (poll, token));
            if matches!(self.descriptors.get(fd)?, Object::Socket) {
                self.notify(fd);
            }
        }
        Ok(())
    }

    /// Tells the poll that watches a descriptor that its state has changed.
    pub fn notify(&mut self, fd: Fd) {
        let Some((poll, _)) = self.descriptors.watched.get(&fd) else { return };
        let poll = &mut self.descriptors.polls[*poll];
        poll.changed.insert(fd);
        if let Some(thread) = poll.waiting.take() {
            self.wake(thread);
        }
    }
}

/// Waits for changes, and fills `events` with them. Returns their number. It always lets other threads run,
/// so that time passes while a runtime is busy.
pub fn poll(fd: Fd, events: &mut [libc::epoll_event], timeout: Option<Duration>) -> Result<usize, Errno> {
    let (poll, timeout) = kernel::with(|kernel| {
        let poll = kernel.descriptors.poll(fd)?;
        let state = &mut kernel.descriptors.polls[poll];
        state.waiting = threads::current();
        Ok::<_, Errno>((poll, if state.changed.is_empty() { timeout } else { Some(Duration::ZERO) }))
    })?;
    threads::wait(timeout);
    kernel::with(|kernel| {
        kernel.descriptors.polls[poll].waiting = None;
        let mut count = 0;
        while count < events.len()
            && let Some(fd) = kernel.descriptors.polls[poll].changed.pop_first()
        {
            let readiness = kernel.network.readiness(fd).unwrap_or(libc::EPOLLIN);
            if let Some((_, token)) = kernel.descriptors.watched.get(&fd).filter(|_| readiness != 0) {
                events[count] = libc::epoll_event { events: readiness.cast_unsigned(), u64: *token };
                count += 1;
            }
        }
        Ok(count)
    })
}
