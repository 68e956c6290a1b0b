//! Connects to members. The handshake checks the identity of both nodes.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_core::node::Reason;
use conclave_core::raft::{Member, NodeId};
use conclave_security::security::{MaybeTls, is_secret_mismatch, name_refused_secret};
use conclave_shared::api::cause::Cause;
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use super::dns;
use crate::network::Addresses;
use crate::network::failure::reason_of;
use crate::network::wire::{
    Connection, FirstFrame, Handshake, HelloAck, LocalNode, Purpose, framed, receive_introduced,
    send_introduced, set_socket_options, within,
};

/// Maximum concurrent connection attempts per member.
const MAX_OPEN_ATTEMPTS: usize = 6;
/// Time limit for all attempts together; the next caller then starts over.
pub(in crate::network) const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new connection stays open if no caller takes it.
const MAX_UNUSED_AGE: Duration = Duration::from_secs(2);
/// Pause after a member could not be reached.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Pause after the node at a member's address refused the handshake.
const REFUSED_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Dials members using this node's identity. Clones share their state.
///
/// Each member is dialled in a separate task with a separate time limit. A caller may have less
/// time than a slow resolver needs: dialling then continues, and the next call gets the connection.
#[derive(Debug, Clone)]
pub(in crate::network) struct Dialler {
    shared: Arc<DialContext>,
    dials: Arc<Mutex<DialTable>>,
}

type DialTable = HashMap<(NodeId, Purpose), Dial>;

#[derive(Debug)]
struct DialContext {
    local: LocalNode,
    addresses: Addresses,
    /// The last refusal by each member, so that retries do not log it again.
    refusals: Mutex<BTreeMap<NodeId, String>>,
}

#[derive(Debug)]
struct Dial {
    outcome: Arc<DialOutcome>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Debug, Default)]
struct DialOutcome {
    result: Mutex<Option<Result<Connection, (io::ErrorKind, Reason)>>>,
    there: Notify,
}

impl Dialler {
    pub(in crate::network) fn new(local: LocalNode, addresses: Addresses) -> Self {
        Self {
            shared: Arc::new(DialContext {
                local,
                addresses,
                refusals: Mutex::default(),
            }),
            dials: Arc::default(),
        }
    }

    pub(in crate::network) fn local(&self) -> &LocalNode {
        &self.shared.local
    }

    pub(in crate::network) fn addresses(&self) -> &Addresses {
        &self.shared.addresses
    }

    /// Connects to a member. Cancel safe: dialling continues, and the next call gets the
    /// connection. `added_as` supplies the address until this node's membership contains the
    /// member.
    pub(in crate::network) async fn connect(
        &self,
        to: NodeId,
        added_as: Option<&Member>,
        purpose: Purpose,
        limit: Duration,
    ) -> io::Result<Connection> {
        let there = async {
            loop {
                // If another caller has taken the connection, dial again.
                let outcome = self.dial(to, added_as, purpose);
                let there = outcome.there.notified();
                if let Some(result) = self.take(&outcome, (to, purpose)) {
                    return result;
                }
                there.await;
            }
        };
        within(limit, there).await
    }

    /// Starts dialling unless already in progress, and returns the shared result.
    fn dial(&self, to: NodeId, added_as: Option<&Member>, purpose: Purpose) -> Arc<DialOutcome> {
        let mut dials = self.dials.lock();
        let dial = dials.entry((to, purpose)).or_insert_with(|| {
            let outcome = Arc::new(DialOutcome::default());
            let work = run_dial(
                self.shared.clone(),
                (to, added_as.cloned(), purpose),
                outcome.clone(),
                Arc::downgrade(&self.dials),
            );
            Dial {
                outcome,
                _task: AbortOnDropHandle::new(tokio::spawn(work.boxed())),
            }
        });
        dial.outcome.clone()
    }

    /// Takes the connection; `None` while dialling is in progress. A failure is returned to every
    /// caller until the retry pause ends.
    fn take(
        &self,
        outcome: &Arc<DialOutcome>,
        of: (NodeId, Purpose),
    ) -> Option<io::Result<Connection>> {
        let mut result = outcome.result.lock();
        match &*result {
            None => return None,
            Some(Err((kind, reason))) => {
                return Some(Err(io::Error::new(*kind, reason.clone())));
            }
            Some(Ok(_)) => {}
        }
        let connection = result.take();
        drop(result);
        forget(&self.dials, of, outcome);
        connection?.ok().map(Ok)
    }
}

/// Removes the dial that belongs to `outcome`, unless a newer one has replaced it.
fn forget(dials: &Mutex<DialTable>, of: (NodeId, Purpose), outcome: &Arc<DialOutcome>) {
    let mut dials = dials.lock();
    let is_it = |dial: &Dial| Arc::ptr_eq(&dial.outcome, outcome);
    let ended = dials.get(&of).is_some_and(is_it).then(|| dials.remove(&of));
    drop(dials);
    drop(ended);
}

async fn run_dial(
    shared: Arc<DialContext>,
    (to, added_as, purpose): (NodeId, Option<Member>, Purpose),
    outcome: Arc<DialOutcome>,
    dials: Weak<Mutex<DialTable>>,
) {
    let reach = shared.reach(to, added_as.as_ref(), purpose);
    let result = match tokio::time::timeout(DIAL_TIMEOUT, reach).await {
        Ok(result) => result,
        Err(_elapsed) => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
    };
    let stays = match &result {
        Ok(_) => MAX_UNUSED_AGE,
        Err(failure) if failure.refused_at.is_some() => REFUSED_RETRY_DELAY,
        Err(_) => RETRY_DELAY,
    };
    let result = result.map_err(|failure| (failure.error.kind(), reason_of(&failure.error)));
    *outcome.result.lock() = Some(result);
    outcome.there.notify_waiters();
    tokio::time::sleep(stays).await;
    if let Some(dials) = dials.upgrade() {
        forget(&dials, (to, purpose), &outcome);
    }
}

impl DialContext {
    /// Tries a member's addresses concurrently with staggered starts, until one succeeds or all
    /// have failed.
    async fn reach(
        &self,
        to: NodeId,
        added_as: Option<&Member>,
        purpose: Purpose,
    ) -> Result<Connection, DialFailure> {
        let hello = Handshake::new(purpose, &self.local, to);
        // Delay between attempts: short enough to notice a restored link quickly, long enough not
        // to dial a slow link twice.
        let head_start = 3 * self.local.round_trip;
        let mut attempts = FuturesUnordered::new();
        let mut failed = 0;
        for turn in 0.. {
            let candidates = self.addresses.candidates(to, added_as);
            if candidates.is_empty() {
                return Err(io::Error::other("the node is not a member").into());
            }
            if attempts.len() < MAX_OPEN_ATTEMPTS {
                let address = candidates[turn % candidates.len()].clone();
                // A slow link gets more time with each attempt.
                let limit = head_start * u32::try_from(turn + 4).unwrap_or(u32::MAX).min(14);
                attempts.push(async move {
                    let connected = within(limit, dns::connect(&address)).await;
                    connected.map(|stream| (stream, address))
                });
            }
            let failure = match tokio::time::timeout(head_start, attempts.next()).await {
                Ok(Some(Ok((stream, address)))) => {
                    // Cancel the other attempts, or the member would serve each of them.
                    attempts.clear();
                    match self.greet(stream, address, &hello).await {
                        Ok(connection) => return Ok(connection),
                        Err(failure) => failure,
                    }
                }
                Ok(Some(Err(error))) => error.into(),
                Ok(None) | Err(_) => continue,
            };
            failed += 1;
            if failed >= candidates.len() && attempts.is_empty() {
                self.report(to, &failure);
                return Err(failure);
            }
        }
        Err(io::Error::from(io::ErrorKind::TimedOut).into())
    }

    /// Performs the handshake.
    async fn greet(
        &self,
        stream: TcpStream,
        address: String,
        hello: &Handshake,
    ) -> Result<Connection, DialFailure> {
        let greeting = greet(stream, &address, hello, &self.local);
        let (connection, answer) = match within(3 * self.local.stall(), greeting).await {
            Err(error) if is_secret_mismatch(&error) => {
                dns::forget(&address);
                return Err(DialFailure {
                    error,
                    refused_at: Some(address),
                });
            }
            greeted => greeted?,
        };
        let name = self.addresses.get(hello.to).map(|member| member.name);
        let too_old = answer.sender.too_old(name.as_deref().unwrap_or(&address));
        let (reason, is_refusal) = match answer.message {
            HelloAck::Welcome if let Some(reason) = too_old => (reason, true),
            HelloAck::Welcome => {
                self.addresses
                    .note_settings(hello.to, &answer.sender, &self.local);
                self.local.memory.note(hello.to, answer.sender.memory);
                self.refusals.lock().remove(&hello.to);
                return Ok(connection);
            }
            HelloAck::NotYet(reason) => (reason, false),
            HelloAck::Waiting(_) | HelloAck::Invited(..) => {
                let text = "the node is waiting to join a cluster";
                (Reason::new(Cause::Joining, text), false)
            }
            HelloAck::Refused(reason) => (reason, true),
        };
        if is_refusal {
            dns::forget(&address);
        }
        Err(DialFailure {
            error: io::Error::new(io::ErrorKind::ConnectionRefused, reason),
            refused_at: is_refusal.then_some(address),
        })
    }

    fn report(&self, to: NodeId, failure: &DialFailure) {
        let Some(address) = &failure.refused_at else {
            return;
        };
        let (name, reason) = (
            self.addresses.get(to).map(|member| member.name),
            failure.error.to_string(),
        );
        let name = name.unwrap_or_else(|| format!("node {to}"));
        let last = self.refusals.lock().insert(to, reason.clone());
        if last.as_deref() != Some(&*reason) {
            tracing::error!(
                peer = %name, %address, %reason,
                "`{name}` at {address} refuses this node: {reason}"
            );
        }
    }
}

/// Why dialling one of a member's addresses failed.
#[derive(Debug)]
struct DialFailure {
    error: io::Error,
    /// The address that refused the handshake, for the log.
    refused_at: Option<String>,
}

impl From<io::Error> for DialFailure {
    fn from(error: io::Error) -> Self {
        Self {
            error,
            refused_at: None,
        }
    }
}

/// Connects to an address and exchanges the first frames.
pub(in crate::network) async fn dial(
    address: &str,
    hello: &Handshake,
    local: &LocalNode,
) -> io::Result<(Connection, FirstFrame<HelloAck>)> {
    greet(dns::connect(address).await?, address, hello, local).await
}

/// Exchanges the first frames with the node at `address`, to which `stream` is connected.
pub(super) async fn greet(
    stream: TcpStream,
    address: &str,
    hello: &Handshake,
    local: &LocalNode,
) -> io::Result<(Connection, FirstFrame<HelloAck>)> {
    set_socket_options(&stream)?;
    let mut connection = framed(match &local.security {
        Some(security) => match security.connect_peer(stream, address).await {
            Err(error) if security.falls_back_after(&error) => {
                let plain = dns::connect(address).await?;
                set_socket_options(&plain)?;
                MaybeTls::Left(plain)
            }
            connected => connected?,
        },
        None => MaybeTls::Left(stream),
    });
    send_introduced(&mut connection, hello, local).await?;
    let answer = receive_introduced(&mut connection)
        .await
        .map_err(|error| name_refused_secret(error, address))?;
    Ok((connection, answer))
}
