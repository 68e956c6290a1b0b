//! Connecting to `host:port`. Callers share one lookup per name. All addresses of a name are tried
//! concurrently, starting with the last one that worked.
//!
//! A lookup blocks a thread, cannot be cancelled and may take seconds. It therefore outlives a
//! caller that times out, and the next caller gets the result.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_base::util::hosts;
use futures::future::{self, BoxFuture, Either, FutureExt, Shared};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::net::TcpStream;

/// Delay before the next address is tried in parallel (RFC 8305, section 5).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(100);
/// How long a lookup result is cached.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Maximum addresses tried per name.
const MAX_ADDRESSES: usize = 16;
/// Maximum cached names. The cache is cleared when full.
const MAX_CACHED_NAMES: usize = 1_024;

type LookupResult = Result<Vec<SocketAddr>, Arc<io::Error>>;

#[derive(Default)]
struct DnsEntry {
    /// The address that last worked comes first.
    addresses: Vec<SocketAddr>,
    answered: Option<Instant>,
    lookup: Option<Shared<BoxFuture<'static, LookupResult>>>,
}

/// Process-wide cache of resolved names.
static NAMES_KNOWN: LazyLock<Mutex<HashMap<String, DnsEntry>>> = LazyLock::new(Mutex::default);

/// Connects to `host:port`. Cancel safe: a DNS lookup in progress continues after cancellation.
///
/// # Errors
///
/// The name does not resolve, or connecting fails for all of its addresses.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let known = with_name(address, |name| name.addresses.clone());
    let mut trying = pin!(race(&known));
    let connected = match tokio::time::timeout(NEXT_ADDRESS_DELAY, &mut trying).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(failure)) => race_others(address, &known).await.unwrap_or(Err(failure)),
        Err(_elapsed) => {
            let others = pin!(race_others(address, &known));
            match future::select(trying, others).await {
                Either::Left((Ok(stream), _)) | Either::Right((Some(Ok(stream)), _)) => Ok(stream),
                Either::Left((Err(failure), others)) => others.await.unwrap_or(Err(failure)),
                Either::Right((_, trying)) => trying.await,
            }
        }
    };
    let stream = connected?;
    let worked = stream.peer_addr()?;
    with_name(address, |name| {
        name.addresses.retain(|other| *other != worked);
        name.addresses.insert(0, worked);
        name.addresses.truncate(MAX_ADDRESSES);
    });
    // Another node may have taken over the cached address. The next connection uses the new lookup.
    let address = address.to_owned();
    tokio::spawn(async move { drop(look_up(&address).await) }.boxed());
    Ok(stream)
}

/// Resolves a name and connects to an address not in `known`. Returns `None` if there is no such
/// address.
async fn race_others(address: &str, known: &[SocketAddr]) -> Option<io::Result<TcpStream>> {
    let mut others = match look_up(address).await {
        Ok(found) => found,
        // Report the lookup error only if there was no cached address to try.
        Err(error) => return known.is_empty().then_some(Err(error)),
    };
    others.retain(|other| !known.contains(other));
    match others.is_empty() {
        true => None,
        false => Some(race(&others).await),
    }
}

/// Drops a name's cached addresses, because they now lead to another node.
pub(in crate::network) fn forget(address: &str) {
    with_name(address, |name| {
        name.addresses.clear();
        name.answered = None;
    });
}

fn with_name<T>(address: &str, change: impl FnOnce(&mut DnsEntry) -> T) -> T {
    let mut names = NAMES_KNOWN.lock();
    if names.len() >= MAX_CACHED_NAMES && !names.contains_key(address) {
        names.clear();
    }
    change(names.entry(address.to_owned()).or_default())
}

/// Resolves a name, using the cached result if it is fresh.
async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let lookup = with_name(address, |name| {
        let is_fresh = name.answered.is_some_and(|at| clock::since(at) < CACHE_TTL);
        if is_fresh && !name.addresses.is_empty() {
            return future::ready(Ok(name.addresses.clone())).boxed().shared();
        }
        let lookup = name
            .lookup
            .get_or_insert_with(|| ask_resolver(address.to_owned()));
        lookup.clone()
    });
    let found = lookup.await;
    found.map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

/// Starts a DNS lookup in a background task.
fn ask_resolver(address: String) -> Shared<BoxFuture<'static, LookupResult>> {
    let host = address.clone();
    let asking = tokio::spawn(async move { resolve(&host).await });
    let answer = async move {
        let found: io::Result<Vec<_>> = asking.await.unwrap_or_else(|error| Err(error.into()));
        with_name(&address, |name| {
            name.lookup = None;
            let Ok(found) = &found else { return };
            name.answered = Some(clock::now());
            // Keep the last working address first, if the name still resolves to it.
            let first = name.addresses.first().copied();
            name.addresses.clone_from(found);
            name.addresses.sort_by_key(|one| Some(*one) != first);
            name.addresses.truncate(MAX_ADDRESSES);
        });
        found.map_err(Arc::new)
    };
    answer.boxed().shared()
}

/// Resolves `host:port` without the cache.
pub(super) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Ok(vec![address]);
    }
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let port = port.parse().map_err(io::Error::other)?;
    hosts::look_up(host, port).await
}

/// Tries the addresses with staggered starts, and returns the first connection.
pub(super) async fn race(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut attempts = FuturesUnordered::new();
    let mut rest = addresses.iter();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        match rest.next() {
            Some(next) => attempts.push(TcpStream::connect(*next)),
            None if attempts.is_empty() => return Err(failure),
            None => {}
        }
        let ended = match rest.len() {
            0 => attempts.next().await,
            _ => match tokio::time::timeout(NEXT_ADDRESS_DELAY, attempts.next()).await {
                Ok(ended) => ended,
                Err(_elapsed) => continue,
            },
        };
        match ended {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => failure = error,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Returns an address that drops SYNs, because its listener's accept queue is full.
    async fn silent() -> (TcpListener, Vec<TcpStream>, SocketAddr) {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        loop {
            let connect = TcpStream::connect(address);
            match tokio::time::timeout(Duration::from_millis(100), connect).await {
                Ok(stream) => waiting.push(stream.unwrap()),
                Err(_elapsed) => return (listener, waiting, address),
            }
        }
    }

    #[tokio::test]
    async fn an_address_that_leads_nowhere_does_not_hold_up_the_others() {
        let (_listener, _waiting, nowhere) = silent().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let works = listener.local_addr().unwrap();
        let both = [nowhere, works];
        let connected = tokio::time::timeout(Duration::from_secs(10), race(&both));
        let stream = connected
            .await
            .expect("blocked on the first address")
            .unwrap();
        assert_eq!(stream.peer_addr().unwrap(), works);
    }

    #[tokio::test]
    async fn the_address_that_worked_is_tried_first() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let name = format!("localhost:{port}");
        let stream = connect(&name).await.unwrap();
        let worked = stream.peer_addr().unwrap();
        assert_eq!(worked.port(), port);
        let first = with_name(&name, |name| name.addresses.first().copied());
        assert_eq!(first, Some(worked));
        assert!(connect(&name).await.is_ok());
    }

    #[tokio::test]
    async fn an_outdated_address_is_replaced_although_it_accepts_connections() {
        let old = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let new = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let wanted = new.local_addr().unwrap();
        let name = format!("localhost:{}", wanted.port());
        with_name(&name, |name| {
            name.addresses = vec![old.local_addr().unwrap()]
        });
        let replaced = async {
            while connect(&name).await.unwrap().peer_addr().unwrap() != wanted {
                old.accept().await.unwrap();
                tokio::time::sleep(NEXT_ADDRESS_DELAY).await;
            }
        };
        let replaced = tokio::time::timeout(Duration::from_secs(10), replaced).await;
        replaced.expect("the name was not looked up again");
    }

    #[tokio::test]
    async fn a_name_that_nobody_has_is_an_error() {
        assert!(connect("no such name:1").await.is_err());
    }
}
