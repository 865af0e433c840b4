//! Sockets, epoll, and the calls that take any descriptor.

use std::ffi::c_void;
use std::net::SocketAddrV4;
use std::time::Duration;

use libc::{c_int, c_long, c_uint, epoll_event, iovec, sockaddr_in, socklen_t};

use super::process::true_span;
use super::{buffer, bytes, replace, simulated_fd};
use crate::descriptors::{self, Fd, INERT, Object};
use crate::kernel::{self, Errno, Kernel};
use crate::{files, threads};

replace! {
    fn read(fd: Fd, start: *mut c_void, length: usize) -> isize { read_any(fd, buffer(start, length), false) }
    fn recv(fd: Fd, start: *mut c_void, length: usize, flags: c_int) -> isize {
        read_any(fd, buffer(start, length), flags & libc::MSG_PEEK != 0)
    }
    fn write(fd: Fd, start: *const c_void, length: usize) -> isize { write_any(fd, bytes(start, length)) }
    fn send(fd: Fd, start: *const c_void, length: usize, _flags: c_int) -> isize { write_any(fd, bytes(start, length)) }
    fn writev(fd: Fd, parts: *const iovec, count: c_int) -> isize {
        let parts = std::slice::from_raw_parts(parts, count as usize);
        write_any(fd, &parts.iter().map(|part| bytes(part.iov_base, part.iov_len)).collect::<Vec<_>>().concat())
    }
    fn close(fd: Fd) -> c_int {
        succeed(fd, |kernel| {
            kernel.close(fd);
            Ok(())
        })
    }
    fn dup(fd: Fd) -> c_int { duplicate(fd) }
    fn fcntl(fd: Fd, command: c_int, argument: usize) or fcntl64 -> c_int { control(fd, command, argument) }
    fn ioctl(fd: Fd, _request: c_long, _argument: c_long) -> c_int { succeed(fd, |_| Ok(())) }

    fn epoll_create1(_flags: c_int) -> c_int { Ok(kernel::with(Kernel::open_poll)) }
    fn epoll_ctl(poll: Fd, operation: c_int, fd: Fd, event: *mut epoll_event) -> c_int {
        let token = (operation != libc::EPOLL_CTL_DEL).then(|| (*event).u64);
        succeed(poll, |kernel| kernel.watch(poll, fd, token))
    }
    fn epoll_wait(poll: Fd, events: *mut epoll_event, most: c_int, timeout_ms: c_int) -> c_int {
        let timeout = u64::try_from(timeout_ms).ok().map(Duration::from_millis).map(true_span);
        Ok(descriptors::poll(poll, std::slice::from_raw_parts_mut(events, most as usize), timeout)? as c_int)
    }
    fn eventfd(_value: c_uint, _flags: c_int) -> c_int { Ok(kernel::with(|kernel| kernel.open(Object::Waker))) }
    fn socketpair(_family: c_int, _kind: c_int, _protocol: c_int, pair: *mut [Fd; 2]) -> c_int {
        *pair = [INERT; 2];
        Ok(0)
    }

    fn socket(family: c_int, kind: c_int, _protocol: c_int) -> c_int {
        let is_tcp = family == libc::AF_INET && kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) == libc::SOCK_STREAM;
        is_tcp.then(|| kernel::with(Kernel::open_socket)).ok_or(libc::EAFNOSUPPORT)
    }
    fn bind(fd: Fd, address: *const sockaddr_in, _length: socklen_t) -> c_int {
        succeed(fd, |kernel| kernel.bind(fd, decode(&*address)))
    }
    fn listen(fd: Fd, _backlog: c_int) -> c_int { succeed(fd, |kernel| kernel.listen(fd)) }
    fn accept4(fd: Fd, address: *mut sockaddr_in, length: *mut socklen_t, _flags: c_int) -> c_int {
        let accepted = kernel::with(|kernel| kernel.accept(fd))?;
        getpeername(accepted, address, length);
        Ok(accepted)
    }
    fn connect(fd: Fd, address: *const sockaddr_in, _length: socklen_t) -> c_int {
        succeed(fd, |kernel| kernel.connect(fd, decode(&*address))).and(Err(libc::EINPROGRESS))
    }
    fn shutdown(fd: Fd, _directions: c_int) -> c_int { succeed(fd, |kernel| kernel.shut_down(fd)) }
    fn getsockname(fd: Fd, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        succeed(fd, |kernel| kernel.network.socket(fd).map(|socket| (*address, *length) = encode(socket.local)))
    }
    fn getpeername(fd: Fd, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        succeed(fd, |kernel| {
            (*address, *length) = encode(kernel.network.socket(fd)?.remote.ok_or(libc::ENOTCONN)?);
            Ok(())
        })
    }
    fn getsockopt(fd: Fd, level: c_int, option: c_int, value: *mut c_int, _length: *mut socklen_t) -> c_int {
        succeed(fd, |kernel| match (level, option) {
            (libc::SOL_SOCKET, libc::SO_ERROR) => kernel.network.socket(fd).map(|socket| *value = socket.error),
            _ => Err(libc::ENOPROTOOPT),
        })
    }
    fn setsockopt(fd: Fd, _level: c_int, _option: c_int, _value: *const c_void, _length: socklen_t) -> c_int {
        succeed(fd, |_| Ok(()))
    }
    fn getifaddrs(_found: *mut c_void) -> c_int { Err(libc::ENOSYS) }
}

/// Makes a call on a descriptor that returns 0 on success.
fn succeed(fd: Fd, call: impl FnOnce(&mut Kernel) -> Result<(), Errno>) -> Result<c_int, Errno> {
    simulated_fd(fd)?;
    kernel::with(call).map(|()| 0)
}

/// The commands of `fcntl`. Flags have no effect, and no other process holds a lock.
pub(super) unsafe fn control(fd: Fd, command: c_int, argument: usize) -> Result<c_int, Errno> {
    simulated_fd(fd)?;
    match command {
        libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => return duplicate(fd),
        // SAFETY: with this command, the caller passes the address of a lock's description.
        libc::F_OFD_GETLK => unsafe { (*(argument as *mut libc::flock)).l_type = libc::F_UNLCK as i16 },
        _ => {}
    }
    Ok(0)
}

fn duplicate(fd: Fd) -> Result<Fd, Errno> {
    simulated_fd(fd).and_then(|fd| kernel::with(|kernel| kernel.duplicate(fd)))
}

fn object(fd: Fd) -> Result<Object, Errno> {
    match simulated_fd(fd)? {
        INERT => Err(libc::EAGAIN),
        _ => kernel::with(|kernel| kernel.descriptors.get(fd).cloned()),
    }
}

fn read_any(fd: Fd, buffer: &mut [u8], only_peek: bool) -> Result<isize, Errno> {
    let count = match object(fd)? {
        Object::File(_) => files::read(fd, buffer, None),
        Object::Socket => kernel::with(|kernel| kernel.receive(fd, buffer, only_peek)),
        Object::Waker | Object::Poll(_) => Err(libc::EAGAIN),
    };
    count.map(usize::cast_signed)
}

fn write_any(fd: Fd, data: &[u8]) -> Result<isize, Errno> {
    let count = match object(fd)? {
        Object::File(_) => files::write(fd, data, None),
        Object::Socket => {
            threads::maybe_preempt();
            kernel::with(|kernel| kernel.send(fd, data))
        }
        Object::Waker => {
            kernel::with(|kernel| kernel.notify(fd));
            threads::maybe_preempt();
            Ok(data.len())
        }
        Object::Poll(_) => Err(libc::EINVAL),
    };
    count.map(usize::cast_signed)
}

fn decode(address: &sockaddr_in) -> SocketAddrV4 {
    SocketAddrV4::new(u32::from_be(address.sin_addr.s_addr).into(), u16::from_be(address.sin_port))
}

fn encode(address: SocketAddrV4) -> (sockaddr_in, socklen_t) {
    let encoded = sockaddr_in {
        sin_family: libc::AF_INET as libc::sa_family_t,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr { s_addr: address.ip().to_bits().to_be() },
        sin_zero: [0; 8],
    };
    (encoded, size_of::<sockaddr_in>() as socklen_t)
}
