//! The proxy of one node: accepted connections, and the bytes that flow in each direction.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustix::net::{Shutdown, shutdown, sockopt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use super::dialler::dialler;
use super::link::{self, Link};
use super::live::LiveConnection;
use super::rules::{DialRule, Rule, Rules};
use super::{ProcessId, ProxyContext, lock};
use crate::cluster::Ports;

/// Maximum chunk size, in bytes.
pub(super) const PIECE: usize = 16 << 10;
/// Chunks buffered per direction of a connection (at most 4 MiB) before the sender blocks.
const PIECES: usize = 256;
/// Bytes buffered from a dialler before the connection is established. Further writes block.
const EARLY_BYTES: usize = 64 << 10;
/// Kernel receive buffer per direction. It is small, so a slow link soon causes back pressure.
const RECEIVE_BUFFER: u32 = 64 << 10;
/// Maximum number of connections per proxy.
const CONNECTIONS: usize = 1_024;
/// How long the sockets of a forgotten connection stay open; long enough for the nodes to abandon
/// it.
const FORGOTTEN_FOR: Duration = Duration::from_secs(60);
/// The simulated TCP retransmission timeout.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// The listeners in front of one node.
pub(super) struct Proxy {
    shared: ProxyContext,
    node: usize,
    ports: Ports,
    listeners: Vec<TcpListener>,
}

impl Proxy {
    /// Binds the IPv4 loopback address, and the IPv6 one if available: `localhost` may mean either.
    pub(super) fn bind(shared: ProxyContext, node: usize, ports: Ports) -> io::Result<Self> {
        let mut listeners = vec![TcpListener::bind((Ipv4Addr::LOCALHOST, ports.raft))?];
        match TcpListener::bind((Ipv6Addr::LOCALHOST, ports.raft)) {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
            Err(_no_ipv6) => {}
        }
        for listener in &listeners {
            listener.set_nonblocking(true)?;
            // Accepted sockets inherit the size.
            sockopt::set_socket_recv_buffer_size(listener, RECEIVE_BUFFER as usize)?;
        }
        Ok(Self {
            shared,
            node,
            ports,
            listeners,
        })
    }

    /// Accepts connections until aborted. Accepted connections outlive this task.
    pub(super) async fn run(self) {
        let room = Arc::new(Semaphore::new(CONNECTIONS));
        let listeners = self.listeners.into_iter().map(|listener| {
            let listener = tokio::net::TcpListener::from_std(listener);
            listener.expect("a runtime with a driver")
        });
        let mut listeners: Vec<_> = listeners.collect();
        let last = listeners.pop().expect("an address is bound");
        let first = listeners.pop();
        loop {
            let Ok(permit) = Arc::clone(&room).acquire_owned().await else {
                return;
            };
            let from_first = async {
                match &first {
                    Some(listener) => listener.accept().await,
                    None => std::future::pending().await,
                }
            };
            let accepted = tokio::select! {
                accepted = from_first => accepted,
                accepted = last.accept() => accepted,
            };
            // The client may have gone before it was accepted.
            let Ok((stream, client)) = accepted else {
                continue;
            };
            // Nagle's algorithm would add delays.
            drop(stream.set_nodelay(true));
            let connection = serve(self.shared.clone(), self.node, self.ports, stream, client);
            tokio::spawn(async move {
                connection.await;
                drop(permit);
            });
        }
    }
}

/// How a connection ended.
enum CloseKind {
    /// Both sides closed, or the connection was never established.
    Orderly,
    /// The remaining sockets are reset.
    Broken,
    /// All traffic is silently dropped.
    Forgotten,
}

/// Serves one accepted connection to its end.
async fn serve(
    shared: ProxyContext,
    to: usize,
    ports: Ports,
    dialling: TcpStream,
    client: SocketAddr,
) {
    let Ok(local) = dialling.local_addr() else {
        return;
    };
    let nodes: Vec<_> = lock(&shared.nodes).iter().map(ProcessId::get).collect();
    let found = tokio::task::spawn_blocking(move || dialler(client, local, &nodes));
    let Ok(Some(from)) = found.await else {
        return;
    };
    let mut rules = shared.rules.subscribe();
    let resets = rules.borrow_and_update().resets(from, to);
    let dialling = Arc::new(dialling);
    let listening = OnceLock::new();
    let end = tokio::select! {
        biased;
        _ = rules.wait_for(|rules| rules.resets(from, to) != resets) => CloseKind::Broken,
        end = async {
            let early = match handshake(&shared, from, to, &dialling).await {
                Ok(early) => early,
                Err(end) => return end,
            };
            match connect(ports.listen).await {
                Ok(stream) => {
                    let listening = listening.get_or_init(|| Arc::new(stream));
                    carry(&shared, (from, &dialling), (to, listening), early).await
                }
                Err(_nobody_listens) => CloseKind::Broken,
            }
        } => end,
    };
    match end {
        CloseKind::Orderly => {}
        CloseKind::Broken => {
            for stream in [Some(&dialling), listening.get()].into_iter().flatten() {
                // The socket may already be closed.
                drop(stream.set_zero_linger());
            }
        }
        CloseKind::Forgotten => sleep(FORGOTTEN_FOR).await,
    }
}

/// Waits until the nodes may connect, plus one round trip. Returns the bytes that the dialler sent
/// meanwhile, or how the connection ended.
async fn handshake(
    shared: &ProxyContext,
    from: usize,
    to: usize,
    dialling: &TcpStream,
) -> Result<Vec<u8>, CloseKind> {
    let mut rules = shared.rules.subscribe();
    let mut early = Vec::new();
    let round_trip = loop {
        let has_room = early.len() < EARLY_BYTES;
        let decided = async {
            let is_decided = |rules: &Rules| rules.dials(from, to) != DialRule::Dropped;
            let rules = rules.wait_for(is_decided).await.ok()?;
            Some((rules.dials(from, to), rules.round_trip(from, to)))
        };
        tokio::select! {
            biased;
            readable = dialling.readable(), if has_room => {
                readable.map_err(|_gone| CloseKind::Orderly)?;
                match dialling.try_read_buf(&mut early) {
                    Ok(0) => return Err(CloseKind::Orderly),
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(_reset) => return Err(CloseKind::Orderly),
                }
            }
            decided = decided => match decided {
                Some((DialRule::Pass, round_trip)) => break round_trip,
                Some(_) => return Err(CloseKind::Broken),
                None => return Err(CloseKind::Orderly),
            },
        }
    };
    if !round_trip.is_zero() {
        sleep(round_trip).await;
    }
    Ok(early)
}

/// Connects to whichever address of `localhost` the node has bound.
async fn connect(port: u16) -> io::Result<TcpStream> {
    let dial = async |socket: TcpSocket, address: SocketAddr| {
        socket.set_recv_buffer_size(RECEIVE_BUFFER)?;
        socket.connect(address).await
    };
    let stream = match dial(TcpSocket::new_v4()?, (Ipv4Addr::LOCALHOST, port).into()).await {
        Ok(stream) => stream,
        Err(_) => dial(TcpSocket::new_v6()?, (Ipv6Addr::LOCALHOST, port).into()).await?,
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Carries bytes both ways until both directions have ended, one is reset, or the connection is
/// forgotten.
async fn carry(
    shared: &ProxyContext,
    (dialler, dialling): (usize, &Arc<TcpStream>),
    (listener, listening): (usize, &Arc<TcpStream>),
    early: Vec<u8>,
) -> CloseKind {
    let ended = AtomicUsize::new(0);
    let live = shared.live.add((dialler, listener), [dialling, listening]);
    let mut rules = shared.rules.subscribe();
    let there = Direction {
        shared,
        nodes: (dialler, listener),
        carries_replies: false,
        link: shared.shares.of(dialler, listener),
        live: &live,
        source: dialling,
        target: listening,
        ended: &ended,
    };
    let back = Direction {
        shared,
        nodes: (listener, dialler),
        carries_replies: true,
        link: shared.shares.of(listener, dialler),
        live: &live,
        source: listening,
        target: dialling,
        ended: &ended,
    };
    let (send_there, receive_there) = mpsc::channel(PIECES);
    let (send_back, receive_back) = mpsc::channel(PIECES);
    tokio::select! {
        _ = rules.wait_for(|_| live.is_forgotten()) => CloseKind::Forgotten,
        end = there.deliver(receive_there, send_back.clone()) => end,
        end = back.deliver(receive_back, send_there.clone()) => end,
        never = there.take(early, send_there) => match never {},
        never = back.take(Vec::new(), send_back) => match never {},
    }
}

/// A unit of traffic from one node to another.
enum Packet {
    Bytes(Vec<u8>),
    /// The sender has closed its write half.
    End,
    /// The sender's socket is gone.
    Reset,
}

/// A chunk in flight.
struct DelayedPacket {
    piece: Packet,
    /// The delivery time, unless a cut holds the chunk back.
    due: Instant,
}

/// One direction of a connection.
struct Direction<'a> {
    shared: &'a ProxyContext,
    /// The source and target nodes.
    nodes: (usize, usize),
    /// The target has dialled this connection.
    carries_replies: bool,
    link: Arc<Link>,
    live: &'a LiveConnection,
    source: &'a TcpStream,
    target: &'a TcpStream,
    /// Number of this connection's directions that have delivered EOF.
    ended: &'a AtomicUsize,
}

impl Direction<'_> {
    /// Reads from the source at the link's rate until it closes. Never returns.
    async fn take(&self, early: Vec<u8>, sender: mpsc::Sender<DelayedPacket>) -> Infallible {
        let mut due = Instant::now();
        let mut buffer = vec![0; PIECE];
        let mut early = &early[..];
        loop {
            let (rule, most) = self.admission(early, &mut buffer).await;
            let turn = match rule.rate {
                Some(rate) => Some((self.link.turn().await, rate)),
                None => None,
            };
            let most = rule.rate.map_or(most, |rate| link::piece(rate).min(most));
            let piece = if early.is_empty() {
                self.read(&mut buffer[..most])
            } else {
                let (first, rest) = early.split_at(most.min(early.len()));
                early = rest;
                Some(Packet::Bytes(first.to_vec()))
            };
            let Some(piece) = piece else {
                continue;
            };
            let left = match (&piece, turn) {
                (Packet::Bytes(bytes), Some((turn, rate))) => turn.put(bytes.len(), rate),
                _ => Instant::now(),
            };
            let is_last = !matches!(piece, Packet::Bytes(_));
            // Preserve order: a chunk is never due before an earlier one.
            due = due.max(left + self.travel_time(&rule));
            let sent = sender.send(DelayedPacket { piece, due }).await;
            if is_last || sent.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits until the source has data that may pass, and returns the rule and the chunk size.
    /// Blocked data stays unread, as if awaiting retransmission.
    async fn admission(&self, early: &[u8], buffer: &mut [u8]) -> (Rule, usize) {
        let (from, to) = self.nodes;
        let mut rules = self.shared.rules.subscribe();
        loop {
            if early.is_empty() {
                // The next read reports any error.
                drop(self.source.readable().await);
            }
            let rule = rules.borrow_and_update().rule(from, to);
            let is_spared = self.carries_replies && rule.spares_replies;
            let largest = rule.largest.filter(|_| !is_spared);
            let size = match largest {
                None => PIECE,
                Some(_) if !early.is_empty() => early.len(),
                // EOF and errors count as one byte.
                Some(_) => self.source.peek(buffer).await.unwrap_or(0).max(1),
            };
            if !rule.cut && largest.is_none_or(|largest| size <= largest) {
                return (rule, size);
            }
            // Cannot fail: `shared` keeps the sender alive.
            drop(rules.changed().await);
        }
    }

    /// Reads without blocking; `None` if nothing is available.
    fn read(&self, buffer: &mut [u8]) -> Option<Packet> {
        match self.source.try_read(buffer) {
            Ok(0) => Some(Packet::End),
            Ok(length) => Some(Packet::Bytes(buffer[..length].to_vec())),
            Err(error) if error.kind() == ErrorKind::WouldBlock => None,
            Err(_gone) => Some(Packet::Reset),
        }
    }

    fn travel_time(&self, rule: &Rule) -> Duration {
        let one_way = self.shared.rules.borrow().one_way(rule);
        if rule.loss > 0.0 && lock(&self.shared.random).chance(rule.loss) {
            one_way + RETRANSMISSION
        } else {
            one_way
        }
    }

    /// Delivers queued packets until the connection ends. Uses `reverse` to notify the source if
    /// the target is gone.
    async fn deliver(
        &self,
        mut pieces: mpsc::Receiver<DelayedPacket>,
        reverse: mpsc::Sender<DelayedPacket>,
    ) -> CloseKind {
        let mut is_gone = false;
        while let Some(DelayedPacket { piece, due }) = pieces.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            self.passable().await;
            match piece {
                Packet::Bytes(_) if is_gone => {}
                Packet::Bytes(bytes) => {
                    if self.write(&bytes).await.is_err() {
                        is_gone = true;
                        let piece = Packet::Reset;
                        let due = Instant::now();
                        // The receiver lives as long as this future.
                        drop(reverse.send(DelayedPacket { piece, due }).await);
                    }
                }
                Packet::End => {
                    is_gone |= shutdown(self.target, Shutdown::Write).is_err();
                    if self.ended.fetch_add(1, Ordering::SeqCst) == 1 {
                        return CloseKind::Orderly;
                    }
                }
                Packet::Reset => return CloseKind::Broken,
            }
        }
        CloseKind::Broken
    }

    /// Waits until this direction is not cut.
    async fn passable(&self) {
        let mut rules = self.shared.rules.subscribe();
        // Cannot fail: `shared` keeps the sender alive.
        drop(rules.wait_for(|rules| self.passes(rules)).await);
    }

    fn passes(&self, rules: &Rules) -> bool {
        let (from, to) = self.nodes;
        !rules.is_cut(from, to) && !self.live.is_forgotten()
    }

    async fn write(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.passable().await;
            self.target.writable().await?;
            match self.write_now(bytes) {
                Ok(written) => bytes = &bytes[written..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Writes while holding the rules lock, so that no data passes after a cut.
    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        let rules = self.shared.rules.borrow();
        if !self.passes(&rules) {
            return Err(ErrorKind::WouldBlock.into());
        }
        let written = self.target.try_write(bytes)?;
        self.link.count(written);
        Ok(written)
    }
}
