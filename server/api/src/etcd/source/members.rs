//! The reachable members of one etcd cluster. A call that fails is repeated on the next member.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use prost::Message;
use tonic::{Code, Status};

use super::EtcdReadError;
use super::channel::{EtcdChannel, EtcdEndpoint, lacks_algorithm, within};
use crate::etcd::messages::cluster::ResponseHeader;
use crate::etcd::messages::keys::{RangeRequest, RangeResponse};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts beyond one for each member. They outlast an election.
const EXTRA_ATTEMPTS: usize = 3;

pub(super) struct SourceMembers<'a> {
    /// The first is in use.
    endpoints: Vec<&'a EtcdEndpoint>,
    channel: Option<EtcdChannel>,
    cluster_id: u64,
    say: fn(&str),
}

/// The cheapest linearizable read. Its header has the cluster's current revision.
fn probe() -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(&[0]),
        count_only: true,
        ..RangeRequest::default()
    }
}

fn header_of(response: RangeResponse) -> Result<ResponseHeader, Status> {
    response
        .header
        .ok_or_else(|| Status::unknown("the response has no header"))
}

/// Returns a connection to a member that has a leader, and the id of its cluster.
async fn connect(endpoint: &EtcdEndpoint) -> Result<(EtcdChannel, u64), Status> {
    let attempt = async {
        let channel = EtcdChannel::open(endpoint).await?;
        let header = header_of(channel.call("KV/Range", &probe()).await?)?;
        Ok((channel, header.cluster_id))
    };
    within(CONNECT_TIMEOUT, Box::pin(attempt)).await
}

impl<'a> SourceMembers<'a> {
    /// Tries all endpoints at once, and checks that those that respond are of one cluster.
    pub(super) async fn find(
        endpoints: &'a [EtcdEndpoint],
        say: fn(&str),
    ) -> Result<Self, EtcdReadError> {
        let (mut found, mut failures) = (None::<Self>, Vec::new());
        let results = join_all(endpoints.iter().map(connect)).await;
        let mut errors = results.iter().filter_map(|it| it.as_ref().err());
        let none_found: fn(String) -> EtcdReadError = if errors.any(lacks_algorithm) {
            EtcdReadError::UnsupportedTls
        } else {
            EtcdReadError::NoEndpoint
        };
        for (endpoint, result) in endpoints.iter().zip(results) {
            match (result, &mut found) {
                (Err(status), _) => failures.push(format!("{endpoint}: {}", status.message())),
                (Ok((channel, cluster_id)), None) => {
                    found = Some(Self {
                        endpoints: vec![endpoint],
                        channel: Some(channel),
                        cluster_id,
                        say,
                    });
                }
                (Ok((_, id)), Some(it)) if id == it.cluster_id => it.endpoints.push(endpoint),
                (Ok(_), Some(it)) => {
                    let both = format!("{} and {endpoint}", it.endpoints[0]);
                    return Err(EtcdReadError::SeveralClusters(both));
                }
            }
        }
        let found = found.ok_or_else(|| none_found(failures.join("; ")))?;
        for failure in failures {
            say(&format!("skipping {failure}"));
        }
        Ok(found)
    }

    pub(super) async fn revision(&mut self) -> Result<u64, Status> {
        Ok(header_of(self.call("KV/Range", probe()).await?)?.revision)
    }

    pub(super) async fn call<T: Message + Default>(
        &mut self,
        method: &str,
        request: impl Message,
    ) -> Result<T, Status> {
        Ok(self.call_all(method, &[request]).await?.remove(0))
    }

    /// Sends reads at once, and returns their responses in the same order.
    pub(super) async fn call_all<T: Message + Default>(
        &mut self,
        method: &str,
        requests: &[impl Message],
    ) -> Result<Vec<T>, Status> {
        for _ in 1..self.endpoints.len() + EXTRA_ATTEMPTS {
            match self.attempt(method, requests).await {
                Err(status) if may_pass(&status) => {
                    let (endpoint, reason) = (self.endpoints[0], status.message());
                    (self.say)(&format!("{endpoint}: {reason}; trying again"));
                }
                result => return result,
            }
            self.channel = None;
            self.endpoints.rotate_left(1);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.attempt(method, requests).await
    }

    async fn attempt<T: Message + Default>(
        &mut self,
        method: &str,
        requests: &[impl Message],
    ) -> Result<Vec<T>, Status> {
        let channel = match &mut self.channel {
            Some(channel) => channel,
            closed @ None => match connect(self.endpoints[0]).await? {
                (channel, id) if id == self.cluster_id => closed.insert(channel),
                _ => return Err(Status::unavailable("it now belongs to another cluster")),
            },
        };
        let calls = requests.iter().map(|request| channel.call(method, request));
        within(CALL_TIMEOUT, try_join_all(calls)).await
    }
}

/// Returns true if another member, or a new login, may succeed.
fn may_pass(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
            | Code::Unauthenticated
    )
}
