//! TCP between hosts. A connection delivers its bytes in order. If a packet cannot pass, the sender repeats
//! it at growing intervals, so an old connection can still deliver long after a new one.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::descriptors::{Fd, Object};
use crate::host::Host;
use crate::kernel::{Errno, Event, Kernel};

/// Bytes that a socket may have sent without the other side having read them.
const WINDOW_BYTES: usize = 256 << 10;
/// Linux's first interval between repetitions. It doubles with each one.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
const RETRANSMITS_MAX: u32 = 9;

/// The way of packets in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    /// The number of partitions that block it.
    pub blocks: u32,
    /// Each packet is delayed by up to this much.
    pub delay: Duration,
    /// Each packet takes this much longer, because the hosts are far apart.
    pub distance: Duration,
}

pub struct Network {
    pub links: BTreeMap<(Host, Host), Link>,
    /// The longest latency of a healthy link, in microseconds.
    latency: u64,
    sockets: BTreeMap<Fd, Socket>,
    /// The packets that are on their way, by the socket that sent them.
    pipes: BTreeMap<Fd, Pipe>,
}

pub struct Socket {
    pub local: SocketAddrV4,
    pub remote: Option<SocketAddrV4>,
    pub error: Errno,
    host: Host,
    state: State,
    /// `None` unless it is one end of a connection.
    route: Option<Route>,
    received: VecDeque<u8>,
    has_received_end: bool,
    has_sent_end: bool,
    unread_bytes: usize,
}

#[derive(PartialEq)]
enum State {
    Unconnected,
    /// With the connections that are not accepted yet.
    Listening(VecDeque<Fd>),
    Connected,
    Broken,
}

#[derive(Clone, Copy)]
struct Route {
    from: (Host, Fd),
    to: (Host, Fd),
}

struct Pipe {
    route: Route,
    packets: VecDeque<(Duration, Packet)>,
    retransmits: u32,
}

enum Packet {
    Connect { from: SocketAddrV4, to: SocketAddrV4 },
    Accept,
    Data(Vec<u8>),
    End,
    Reset,
}

impl Socket {
    fn new(host: Host, local: SocketAddrV4) -> Self {
        Self {
            local,
            remote: None,
            error: 0,
            host,
            state: State::Unconnected,
            route: None,
            received: VecDeque::new(),
            has_received_end: false,
            has_sent_end: false,
            unread_bytes: 0,
        }
    }
}

impl Network {
    pub fn new(random: &mut StdRng) -> Self {
        let latency = 100 << random.random_range(0..5);
        Self { links: BTreeMap::new(), latency, sockets: BTreeMap::new(), pipes: BTreeMap::new() }
    }

    pub fn socket(&mut self, fd: Fd) -> Result<&mut Socket, Errno> {
        self.sockets.get_mut(&fd).ok_or(libc::ENOTSOCK)
    }

    /// The events of epoll that hold for a descriptor, if it is a socket.
    pub fn readiness(&self, fd: Fd) -> Option<i32> {
        let socket = self.sockets.get(&fd)?;
        let when = |holds: bool, events: i32| if holds { events } else { 0 };
        Some(match &socket.state {
            State::Unconnected => 0,
            State::Listening(backlog) => when(!backlog.is_empty(), libc::EPOLLIN),
            State::Connected => {
                when(!socket.received.is_empty(), libc::EPOLLIN)
                    | when(socket.has_received_end, libc::EPOLLIN | libc::EPOLLRDHUP)
                    | when(socket.unread_bytes < WINDOW_BYTES, libc::EPOLLOUT)
            }
            State::Broken => libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP,
        })
    }

    pub fn drop_packets_from(&mut self, host: Host) {
        self.pipes.retain(|_, pipe| pipe.route.from.0 != host);
    }

    fn listener(&mut self, host: Host, port: u16) -> Option<(Fd, &mut VecDeque<Fd>)> {
        self.sockets.iter_mut().find_map(|(fd, socket)| match &mut socket.state {
            State::Listening(backlog) if socket.host == host && socket.local.port() == port => {
                Some((*fd, backlog))
            }
            _ => None,
        })
    }
}

impl Kernel {
    pub fn open_socket(&mut self) -> Fd {
        let (fd, host) = (self.open(Object::Socket), self.host());
        let local = SocketAddrV4::new(self.machine().address, 32_768 + (fd % 32_768) as u16);
        self.network.sockets.insert(fd, Socket::new(host, local));
        fd
    }

    pub fn bind(&mut self, fd: Fd, address: SocketAddrV4) -> Result<(), Errno> {
        if ![Ipv4Addr::UNSPECIFIED, self.machine().address].contains(address.ip()) {
            return Err(libc::EADDRNOTAVAIL);
        }
        if self.network.listener(self.host(), address.port()).is_some() {
            return Err(libc::EADDRINUSE);
        }
        if address.port() != 0 {
            self.network.socket(fd)?.local.set_port(address.port());
        }
        Ok(())
    }

    pub fn listen(&mut self, fd: Fd) -> Result<(), Errno> {
        self.network.socket(fd).map(|socket| socket.state = State::Listening(VecDeque::new()))
    }

    pub fn accept(&mut self, fd: Fd) -> Result<Fd, Errno> {
        let State::Listening(backlog) = &mut self.network.socket(fd)?.state else { return Err(libc::EINVAL) };
        backlog.pop_front().ok_or(libc::EAGAIN)
    }

    /// Begins to connect. The socket becomes writable when it is done.
    pub fn connect(&mut self, fd: Fd, to: SocketAddrV4) -> Result<(), Errno> {
        let server = self.machines.iter().position(|machine| machine.address == *to.ip());
        let server = (Host(server.ok_or(libc::EHOSTUNREACH)?), self.descriptors.reserve());
        let socket = self.network.socket(fd)?;
        let (route, from) = (Route { from: (socket.host, fd), to: server }, socket.local);
        (socket.route, socket.remote) = (Some(route), Some(to));
        self.transmit(route, Packet::Connect { from, to });
        Ok(())
    }

    pub fn send(&mut self, fd: Fd, data: &[u8]) -> Result<usize, Errno> {
        let socket = self.network.socket(fd)?;
        let is_open = socket.state == State::Connected && !socket.has_sent_end;
        let route = socket.route.filter(|_| is_open).ok_or(libc::EPIPE)?;
        if socket.unread_bytes >= WINDOW_BYTES {
            return Err(libc::EAGAIN);
        }
        let data = &data[..data.len().min(WINDOW_BYTES - socket.unread_bytes)];
        socket.unread_bytes += data.len();
        let first =
            if self.random.random_ratio(1, 20) { self.random.random_range(0..=data.len()) } else { 0 };
        for part in <[_; 2]>::from(data.split_at(first)).into_iter().filter(|part| !part.is_empty()) {
            self.transmit(route, Packet::Data(part.to_vec()));
        }
        Ok(data.len())
    }

    pub fn receive(&mut self, fd: Fd, buffer: &mut [u8], only_peek: bool) -> Result<usize, Errno> {
        let socket = self.network.socket(fd)?;
        if socket.received.is_empty() {
            return match socket.state {
                _ if socket.has_received_end => Ok(0),
                State::Broken => Err(libc::ECONNRESET),
                _ => Err(libc::EAGAIN),
            };
        }
        let count = buffer.len().min(socket.received.len());
        buffer[..count].copy_from_slice(&socket.received.make_contiguous()[..count]);
        if only_peek {
            return Ok(count);
        }
        socket.received.drain(..count);
        if let Some(Route { to: (_, sender), .. }) = socket.route
            && let Ok(socket) = self.network.socket(sender)
        {
            let was_full = socket.unread_bytes >= WINDOW_BYTES;
            socket.unread_bytes -= count;
            if was_full {
                self.notify(sender);
            }
        }
        Ok(count)
    }

    /// Ends the sending direction.
    pub fn shut_down(&mut self, fd: Fd) -> Result<(), Errno> {
        let socket = self.network.socket(fd)?;
        let route = socket.route.filter(|_| socket.state == State::Connected).ok_or(libc::ENOTCONN)?;
        socket.has_sent_end = true;
        self.transmit(route, Packet::End);
        Ok(())
    }

    pub fn close_socket(&mut self, fd: Fd) {
        let Some(socket) = self.network.sockets.remove(&fd) else { return };
        match (socket.state, socket.route) {
            (State::Listening(backlog), _) => backlog.into_iter().for_each(|fd| self.close(fd)),
            (State::Connected, Some(route)) => {
                self.transmit(route, if socket.received.is_empty() { Packet::End } else { Packet::Reset });
            }
            (State::Unconnected, _) => drop(self.network.pipes.remove(&fd)),
            _ => {}
        }
    }

    /// The other side of a connection learns of its end either immediately, or only when it sends something.
    pub fn reset_connections(&mut self, host: Host, chance: f64) {
        let of_host = self.network.sockets.values().filter(|socket| socket.host == host);
        for route in of_host.filter_map(|socket| socket.route).collect::<Vec<_>>() {
            if self.random.random_bool(chance) {
                self.arrive(route.reversed(), Packet::Reset);
                if self.random.random() {
                    self.transmit(route, Packet::Reset);
                }
            }
        }
    }

    /// Delivers the packets of a socket that are due.
    pub fn deliver(&mut self, sender: Fd) {
        while let Some(pipe) = self.network.pipes.get_mut(&sender) {
            let route = pipe.route;
            let link = self.network.links.get(&(route.from.0, route.to.0));
            let is_blocked =
                link.is_some_and(|link| link.blocks > 0) || !self.machines[route.to.0.0].has_power;
            let wait = match pipe.packets.front() {
                None => return drop(self.network.pipes.remove(&sender)),
                Some((due, _)) if *due > self.now => *due - self.now,
                Some(_) if is_blocked && pipe.retransmits == RETRANSMITS_MAX => {
                    return self.arrive(route.reversed(), Packet::Reset);
                }
                Some(_) if is_blocked => {
                    pipe.retransmits += 1;
                    RETRANSMIT_AFTER * (1 << (pipe.retransmits - 1))
                }
                Some(_) => {
                    pipe.retransmits = 0;
                    if let Some((_, packet)) = pipe.packets.pop_front() {
                        self.arrive(route, packet);
                    }
                    continue;
                }
            };
            return self.schedule(wait, Event::Deliver(sender));
        }
    }

    fn transmit(&mut self, route: Route, packet: Packet) {
        let link = self.network.links.get(&(route.from.0, route.to.0)).copied().unwrap_or_default();
        let usual = self.micros(self.network.latency / 2..=self.network.latency);
        let latency = usual + link.distance + link.delay.mul_f64(self.random.random());
        if !self.network.pipes.contains_key(&route.from.1) {
            self.schedule(latency, Event::Deliver(route.from.1));
        }
        let pipe = self.network.pipes.entry(route.from.1);
        let pipe = pipe.or_insert_with(|| Pipe { route, packets: VecDeque::new(), retransmits: 0 });
        pipe.packets.push_back((self.now + latency, packet));
    }

    fn arrive(&mut self, route: Route, packet: Packet) {
        let (host, fd) = route.to;
        if let Packet::Connect { from, to } = packet
            && let Some((listener, backlog)) = self.network.listener(host, to.port())
        {
            backlog.push_back(fd);
            let (remote, route) = (Some(from), route.reversed());
            let socket =
                Socket { remote, route: Some(route), state: State::Connected, ..Socket::new(host, to) };
            self.network.sockets.insert(fd, socket);
            self.descriptors.open_as(fd, host, Object::Socket);
            self.notify(listener);
            return self.transmit(route, Packet::Accept);
        }
        if matches!(packet, Packet::Reset) {
            self.network.pipes.remove(&fd);
        }
        match (self.network.sockets.get_mut(&fd).filter(|socket| socket.state != State::Broken), packet) {
            (None, Packet::End | Packet::Reset) => {}
            (None, _) | (_, Packet::Connect { .. }) => self.transmit(route.reversed(), Packet::Reset),
            (Some(socket), Packet::Accept) => socket.state = State::Connected,
            (Some(socket), Packet::Data(data)) => socket.received.extend(data),
            (Some(socket), Packet::End) => socket.has_received_end = true,
            (Some(socket), Packet::Reset) => {
                socket.error =
                    if socket.state == State::Connected { libc::ECONNRESET } else { libc::ECONNREFUSED };
                socket.state = State::Broken;
            }
        }
        self.notify(fd);
    }
}

impl Route {
    fn reversed(self) -> Self {
        Self { from: self.to, to: self.from }
    }
}
