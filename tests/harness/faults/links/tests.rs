//! Tests of the links: this process dials as node 0, an echo server is node 1.

use std::net::SocketAddr;
use std::time::Instant;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::faults::native::has_compiler;

/// Data counts as held if nothing arrives for this long.
const QUIET: Duration = Duration::from_millis(300);
const SOON: Duration = Duration::from_secs(10);

/// Two nodes: this process, and an echo server with no process of its own.
struct Pair {
    links: Links,
    proxy: u16,
}

impl Pair {
    async fn start() -> Self {
        let links = Links::start();
        let own = ProcessId::default();
        own.set(std::process::id());
        links.add(0, &own);
        let ports = links.add(1, &ProcessId::default());
        let listener = TcpListener::bind(("127.0.0.1", ports.listen))
            .await
            .unwrap();
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                tokio::spawn(async move {
                    let (mut reader, mut writer) = stream.split();
                    drop(tokio::io::copy(&mut reader, &mut writer).await);
                    drop(writer.shutdown().await);
                });
            }
        });
        let proxy = ports.raft;
        Self { links, proxy }
    }

    async fn dial(&self) -> TcpStream {
        TcpStream::connect(("127.0.0.1", self.proxy)).await.unwrap()
    }

    /// Checks that a new connection ends. The proxy's reset can arrive before `connect` returns.
    async fn expect_refusal(&self) {
        match TcpStream::connect(("127.0.0.1", self.proxy)).await {
            Ok(mut stream) => expect_end(&mut stream).await,
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
}

async fn expect(stream: &mut TcpStream, wanted: &[u8]) {
    let mut bytes = vec![0; wanted.len()];
    let read = timeout(SOON, stream.read_exact(&mut bytes)).await;
    read.expect("an echo").expect("a connection");
    assert_eq!(bytes, wanted);
}

async fn expect_nothing(stream: &mut TcpStream) {
    let read = timeout(QUIET, stream.read_u8()).await;
    assert!(read.is_err(), "something came: {read:?}");
}

/// Waits for the end of the connection, orderly or not.
async fn expect_end(stream: &mut TcpStream) {
    let read = timeout(SOON, stream.read(&mut [0; 1])).await;
    assert!(matches!(read, Ok(Ok(0) | Err(_))), "{read:?}");
}

#[tokio::test]
async fn many_bytes_come_through_in_order_over_lossy_links() {
    let pair = Pair::start().await;
    pair.links.loss(0, 1, 0.05);
    pair.links.loss(1, 0, 0.05);
    pair.links.delay(1, 0, Duration::from_millis(5));
    let mut random = Random::new(1);
    let sent: Vec<u8> = (0..400_000)
        .map(|_| random.number().to_le_bytes()[0])
        .collect();
    let mut stream = pair.dial().await;
    let (mut reader, mut writer) = stream.split();
    let write = async {
        writer.write_all(&sent).await.unwrap();
        writer.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let read = reader.read_to_end(&mut received);
    let (_, read) = timeout(SOON, async { tokio::join!(write, read) })
        .await
        .unwrap();
    read.unwrap();
    assert!(received == sent, "{} of {}", received.len(), sent.len());
}

#[tokio::test]
async fn what_a_cut_holds_arrives_in_order_when_it_is_healed_and_then_the_end() {
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    stream.write_all(b"before ").await.unwrap();
    expect(&mut stream, b"before ").await;
    pair.links.cut(0, 1);
    stream.write_all(b"held, ").await.unwrap();
    expect_nothing(&mut stream).await;
    stream.write_all(b"and more").await.unwrap();
    stream.shutdown().await.unwrap();
    expect_nothing(&mut stream).await;
    pair.links.heal();
    expect(&mut stream, b"held, and more").await;
    expect_end(&mut stream).await;
}

#[tokio::test]
async fn a_cut_of_one_way_lets_the_other_way_pass() {
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    stream.write_all(b"a").await.unwrap();
    expect(&mut stream, b"a").await;
    // The data reaches the server, but the cut in the reverse direction holds the echo.
    pair.links.cut(1, 0);
    stream.write_all(b"b").await.unwrap();
    expect_nothing(&mut stream).await;
    pair.links.heal();
    pair.links.cut(0, 1);
    expect(&mut stream, b"b").await;
    stream.write_all(b"c").await.unwrap();
    expect_nothing(&mut stream).await;
}

#[tokio::test]
async fn a_new_connection_waits_for_both_ways() {
    for (from, to) in [(0, 1), (1, 0)] {
        let pair = Pair::start().await;
        pair.links.cut(from, to);
        let mut stream = pair.dial().await;
        stream.write_all(b"hello").await.unwrap();
        expect_nothing(&mut stream).await;
        pair.links.heal();
        expect(&mut stream, b"hello").await;
    }
}

#[tokio::test]
async fn a_delay_is_kept_and_does_not_add_up() {
    const DELAY: Duration = Duration::from_millis(150);
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    pair.links.delay(0, 1, DELAY);
    pair.links.delay(1, 0, DELAY);
    let started = Instant::now();
    for byte in b"abcdefghij" {
        stream.write_u8(*byte).await.unwrap();
    }
    expect(&mut stream, b"abcdefghij").await;
    let took = started.elapsed();
    assert!((DELAY * 2..DELAY * 8).contains(&took), "{took:?}");
}

#[tokio::test]
async fn a_lost_piece_comes_later() {
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    pair.links.loss(0, 1, 1.0);
    let started = Instant::now();
    stream.write_all(b"a").await.unwrap();
    expect(&mut stream, b"a").await;
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(200), "{took:?}");
}

#[tokio::test]
async fn a_reset_ends_the_connections_that_there_are_and_no_later_one() {
    let pair = Pair::start().await;
    let mut first = pair.dial().await;
    first.write_all(b"a").await.unwrap();
    expect(&mut first, b"a").await;
    pair.links.isolate(0);
    let mut waiting = pair.dial().await;
    expect_nothing(&mut waiting).await;
    pair.links.reset(1, 0);
    expect_end(&mut first).await;
    expect_end(&mut waiting).await;
    pair.links.heal();
    let mut second = pair.dial().await;
    second.write_all(b"b").await.unwrap();
    expect(&mut second, b"b").await;
}

#[tokio::test]
async fn a_dialler_that_is_no_node_is_hung_up_on() {
    let pair = Pair::start().await;
    let other = ProcessId::default();
    pair.links.0.shared.nodes.lock().unwrap()[0] = other.clone();
    pair.expect_refusal().await;
    other.set(std::process::id());
    let mut stream = pair.dial().await;
    stream.write_all(b"a").await.unwrap();
    expect(&mut stream, b"a").await;
}

#[tokio::test]
async fn a_rate_holds_for_all_connections_together_and_each_gets_its_turn() {
    const RATE: u64 = 200_000;
    const BYTES: usize = 50_000;
    let pair = Pair::start().await;
    let mut streams = [pair.dial().await, pair.dial().await];
    for stream in &mut streams {
        stream.write_all(b"a").await.unwrap();
        expect(stream, b"a").await;
    }
    pair.links.rate(0, 1, Some(RATE));
    let started = Instant::now();
    let [one, other] = &mut streams;
    let echo = async |stream: &mut TcpStream| {
        stream.write_all(&[7; BYTES]).await.unwrap();
        expect(stream, &[7; BYTES]).await;
        started.elapsed()
    };
    let (first, second) = tokio::join!(echo(one), echo(other));
    let least = Duration::from_secs_f64(2.0 * BYTES as f64 / RATE as f64);
    assert!(first.max(second) >= least, "{first:?}, {second:?}");
    assert!(first.min(second) >= least * 2 / 3, "{first:?}, {second:?}");
    assert!(first.max(second) < least * 4, "{first:?}, {second:?}");

    // A small message must not queue behind another connection's entire backlog.
    one.write_all(&[7; BYTES]).await.unwrap();
    let started = Instant::now();
    other.write_all(b"small").await.unwrap();
    expect(other, b"small").await;
    let took = started.elapsed();
    assert!(took < least / 3, "{took:?}");
}

#[tokio::test]
async fn who_sends_faster_than_the_rate_cannot_write() {
    const RATE: u64 = 100_000;
    const BUFFER: u32 = 16 << 10;
    /// Upper bound on the bytes that the link carries during the test, plus the kernel buffers on
    /// both sides.
    const MOST: usize = 400_000;
    let pair = Pair::start().await;
    pair.links.rate(0, 1, Some(RATE));
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_send_buffer_size(BUFFER).unwrap();
    let address = ([127, 0, 0, 1], pair.proxy).into();
    let mut stream = socket.connect(address).await.unwrap();
    let mut taken = 0;
    let write = async {
        loop {
            taken += stream.write(&[7; 4 << 10]).await.unwrap();
        }
    };
    let ended = timeout(Duration::from_secs(1), write).await;
    assert!(ended.is_err(), "the write loop ended before the timeout");
    assert!((RATE as usize / 2..MOST).contains(&taken), "{taken} bytes");
    let carried = pair.links.carried(0, 1);
    assert!((RATE / 2..RATE * 2).contains(&carried), "{carried} bytes");
}

#[tokio::test]
async fn a_large_piece_and_all_behind_it_wait_while_small_ones_pass_elsewhere() {
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    pair.links.largest(0, 1, Some(1_000));
    stream.write_all(b"small").await.unwrap();
    expect(&mut stream, b"small").await;
    stream.write_all(&[7; 2_000]).await.unwrap();
    expect_nothing(&mut stream).await;
    stream.write_all(b"behind").await.unwrap();
    expect_nothing(&mut stream).await;
    let mut other = pair.dial().await;
    other.write_all(b"another").await.unwrap();
    expect(&mut other, b"another").await;
    pair.links.largest(0, 1, None);
    expect(&mut stream, &[7; 2_000]).await;
    expect(&mut stream, b"behind").await;
}

#[tokio::test]
async fn a_limit_on_requests_lets_large_replies_pass() {
    let pair = Pair::start().await;
    let mut stream = pair.dial().await;
    pair.links.largest_request(1, 0, 1_000);
    stream.write_all(&[7; 2_000]).await.unwrap();
    expect(&mut stream, &[7; 2_000]).await;
    pair.links.largest_request(0, 1, 1_000);
    stream.write_all(&[7; 2_000]).await.unwrap();
    expect_nothing(&mut stream).await;
}

/// Returns the number of written bytes that the peer has not acknowledged.
fn unacknowledged(stream: &TcpStream) -> u64 {
    let port = |address: std::io::Result<SocketAddr>| format!(":{:04X}", address.unwrap().port());
    let (local, remote) = (port(stream.local_addr()), port(stream.peer_addr()));
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let queue = table.lines().find_map(|row| {
        let fields: Vec<_> = row.split_ascii_whitespace().collect();
        let is_meant = fields[1].ends_with(&local) && fields[2].ends_with(&remote);
        is_meant.then(|| fields[4].split(':').next().unwrap().to_owned())
    });
    u64::from_str_radix(&queue.expect("a row"), 16).unwrap()
}

#[tokio::test]
async fn forgotten_connections_stay_silent_and_new_ones_pass() {
    let pair = Pair::start().await;
    let mut first = pair.dial().await;
    first.write_all(b"a").await.unwrap();
    expect(&mut first, b"a").await;
    assert_eq!(unacknowledged(&first), 0);
    pair.links.forget(1, 0);
    first.write_all(b"b").await.unwrap();
    expect_nothing(&mut first).await;
    if has_compiler() && rustix::process::geteuid().is_root() {
        assert_eq!(unacknowledged(&first), 1);
    }
    let mut second = pair.dial().await;
    second.write_all(b"c").await.unwrap();
    expect(&mut second, b"c").await;
    pair.links.forget_all();
    pair.links.heal();
    second.write_all(b"d").await.unwrap();
    expect_nothing(&mut second).await;
    expect_nothing(&mut first).await;
    let mut third = pair.dial().await;
    third.write_all(b"e").await.unwrap();
    expect(&mut third, b"e").await;
}

#[tokio::test]
async fn connecting_takes_the_time_there_and_back_once_more() {
    const DELAY: Duration = Duration::from_millis(100);
    let pair = Pair::start().await;
    pair.links.delay(0, 1, DELAY);
    pair.links.delay(1, 0, DELAY);
    let started = Instant::now();
    let mut stream = pair.dial().await;
    stream.write_all(b"a").await.unwrap();
    expect(&mut stream, b"a").await;
    let took = started.elapsed();
    assert!((DELAY * 4..DELAY * 8).contains(&took), "{took:?}");
}

#[tokio::test]
async fn a_port_that_cannot_be_dialled_keeps_the_connections_that_it_has() {
    let pair = Pair::start().await;
    let mut first = pair.dial().await;
    first.write_all(b"a").await.unwrap();
    expect(&mut first, b"a").await;
    pair.links.dials(0, 1, DialRule::Refused);
    pair.expect_refusal().await;
    pair.links.dials(0, 1, DialRule::Dropped);
    let mut waiting = pair.dial().await;
    waiting.write_all(b"b").await.unwrap();
    expect_nothing(&mut waiting).await;
    first.write_all(b"c").await.unwrap();
    expect(&mut first, b"c").await;
    pair.links.dials(0, 1, DialRule::Pass);
    expect(&mut waiting, b"b").await;
}
