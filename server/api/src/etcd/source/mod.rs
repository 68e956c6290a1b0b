//! Reads all keys and leases of a running etcd into a state, for `conclave backup --from-etcd`.
//!
//! The keys are those of one revision. etcd keeps no history of leases, so they are read afterwards.
//! Nothing is written to etcd, and nothing is left out: data beyond Conclave's limits is an error.

mod channel;
mod members;
mod tokens;
mod users;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_shared::api::access::{ADMIN_KEYS, REVOCATION_KEYS};
use conclave_shared::limits;
use conclave_state::{
    CLUSTER_FORMAT, Expiry, Key, Labels, Lease, LeaseId, LeaseKind, Record, Stamps, State,
};
use prost::Message as _;
use tonic::{Code, Status};

use super::messages::cluster::EmptyRequest;
use super::messages::keys::{KeyValue, RangeRequest, RangeResponse};
use super::messages::leases::{LeaseLeasesResponse, LeaseRequest, LeaseResponse};
use super::steps::CONTENT_TYPE;
use members::SourceMembers;

pub use channel::EtcdEndpoint;

/// etcd limits a page only by its number of keys. That number follows the size of the last page.
const FIRST_PAGE_KEYS: usize = 64;
const MAX_PAGE_KEYS: usize = 10_000;
const PAGE_BYTES: usize = 4 << 20;
const CONCURRENT_READS: usize = 128;
/// How often a compaction may make the read start over.
const MAX_RESTARTS: usize = 3;
/// Leaves room below 2^53, up to which JavaScript's numbers are exact.
const MAX_REVISION: u64 = 1 << 52;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Stands where a record names the node that received its write.
const ORIGIN: &str = "etcd";

#[derive(Debug, thiserror::Error)]
pub enum EtcdReadError {
    #[error(
        "{0}. Use the endpoints, --cacert, --cert, --key and --user with which etcdctl reads all keys"
    )]
    NoEndpoint(String),
    #[error(
        "{0}. If etcdctl works with the same flags, etcd's certificate has an unsupported key or \
         signature, such as the P-521 key of --auto-tls"
    )]
    UnsupportedTls(String),
    #[error("{0} belong to different clusters; name the members of one")]
    SeveralClusters(String),
    #[error("etcd was compacted during every attempt; stop the programs that write to it")]
    Compacted,
    #[error("{0}")]
    Failed(String),
    /// Conclave cannot store this data.
    #[error("{0}")]
    Unfit(String),
}

impl From<Status> for EtcdReadError {
    fn from(status: Status) -> Self {
        let text = status.message();
        match status.code() {
            Code::OutOfRange if text.ends_with("compacted") => Self::Compacted,
            Code::PermissionDenied => {
                Self::Failed(format!("{text}; log in as a user with the role root"))
            }
            _ => Self::Failed(text.to_owned()),
        }
    }
}

/// Returns etcd's current state. `say` gets progress and warnings.
pub async fn read(endpoints: &[EtcdEndpoint], say: fn(&str)) -> Result<State, EtcdReadError> {
    let mut members = SourceMembers::find(endpoints, say).await?;
    let mut restarts = 0;
    let mut copy = loop {
        let mut copy = EtcdCopy::at(members.revision().await?)?;
        match copy.read_keys(&mut members, say).await {
            Ok(()) => break copy,
            Err(EtcdReadError::Compacted) if restarts < MAX_RESTARTS => restarts += 1,
            Err(error) => return Err(error),
        }
        say("warning: etcd was written to and compacted; starting over at its newest revision");
    };
    copy.read_leases(&mut members).await?;
    if copy.admin_keys > 0 {
        say(&format!(
            "warning: etcd has keys below `{ADMIN_KEYS}` ({}). In a secured cluster only admin \
             changes them, and `{REVOCATION_KEYS}NAME` revokes that name",
            copy.admin_keys
        ));
    }
    let (saved, current) = (copy.state.revision(), members.revision().await?);
    if current != saved {
        say(&format!(
            "warning: etcd was written to meanwhile, or a lease expired. The backup has revision \
             {saved}, and lacks the changes up to {current}. For a move, stop all writers and \
             back up again"
        ));
    }
    if let Some(warning) = users::warning(&mut members).await {
        say(&warning);
    }
    Ok(copy.state)
}

/// What has been read so far.
struct EtcdCopy {
    /// Its log time is 0, so a lease's deadline is its remaining time.
    state: State,
    lease_ids: BTreeSet<LeaseId>,
    admin_keys: usize,
}

impl EtcdCopy {
    fn at(revision: u64) -> Result<Self, EtcdReadError> {
        if !(1..=MAX_REVISION).contains(&revision) {
            let text = format!("etcd's revision {revision} is not between 1 and {MAX_REVISION}");
            return Err(EtcdReadError::Unfit(text));
        }
        let mut state = State::restore(revision, 0, clock::wall_ms());
        state.restore_format(CLUSTER_FORMAT, revision);
        Ok(Self {
            state,
            lease_ids: BTreeSet::new(),
            admin_keys: 0,
        })
    }

    async fn read_keys(
        &mut self,
        members: &mut SourceMembers<'_>,
        say: fn(&str),
    ) -> Result<(), EtcdReadError> {
        let zero = Bytes::from_static(&[0]);
        let (mut start, mut limit, mut reported_at) = (zero.clone(), FIRST_PAGE_KEYS, clock::now());
        loop {
            let request = RangeRequest {
                key: start.clone(),
                range_end: zero.clone(),
                limit: limit as i64,
                revision: self.state.revision().cast_signed(),
                ..RangeRequest::default()
            };
            let page: RangeResponse = match members.call("KV/Range", request).await {
                Err(status)
                    if (status.code() == Code::ResourceExhausted && limit > 1)
                        || (status.code() == Code::DeadlineExceeded && limit > FIRST_PAGE_KEYS) =>
                {
                    limit = (limit / 4).clamp(1, FIRST_PAGE_KEYS);
                    continue;
                }
                page => page?,
            };
            self.add_keys(&page.kvs)?;
            if !page.more {
                return Ok(());
            }
            let stuck = || EtcdReadError::Failed("etcd sent a page without new keys".to_owned());
            let last = page
                .kvs
                .last()
                .filter(|it| it.key >= start)
                .ok_or_else(stuck)?;
            start = [&last.key[..], &zero].concat().into();
            let fitting = PAGE_BYTES / page.encoded_len().div_ceil(page.kvs.len());
            limit = fitting.clamp(1, MAX_PAGE_KEYS.min(2 * limit));
            if clock::since(reported_at) > PROGRESS_INTERVAL {
                reported_at = clock::now();
                say(&format!("read {} keys", self.state.len()));
            }
        }
    }

    fn add_keys(&mut self, pairs: &[KeyValue]) -> Result<(), EtcdReadError> {
        let records: Vec<_> = pairs.iter().map(record).collect::<Result<_, _>>()?;
        for (key, record) in &records {
            self.lease_ids.extend(record.lease());
            self.admin_keys += usize::from(key.starts_with(ADMIN_KEYS));
        }
        self.state.restore_keys(&records);
        Ok(())
    }

    async fn read_leases(&mut self, members: &mut SourceMembers<'_>) -> Result<(), EtcdReadError> {
        let listed: LeaseLeasesResponse =
            members.call("Lease/LeaseLeases", EmptyRequest {}).await?;
        let listed = listed
            .leases
            .iter()
            .map(|it| LeaseId(it.id.cast_unsigned()));
        self.lease_ids.extend(listed);
        let (count, most) = (self.lease_ids.len(), limits::LEASES);
        if count > most {
            let text = format!("etcd has {count} leases; the limit is {most}");
            return Err(EtcdReadError::Unfit(text));
        }
        let request = |id: &LeaseId| LeaseRequest {
            id: id.0.cast_signed(),
            keys: false,
        };
        let requests: Vec<_> = self.lease_ids.iter().map(request).collect();
        for requests in requests.chunks(CONCURRENT_READS) {
            let responses = members.call_all("Lease/LeaseTimeToLive", requests).await?;
            for (request, response) in requests.iter().zip(&responses) {
                self.add_lease(LeaseId(request.id.cast_unsigned()), response)?;
            }
        }
        Ok(())
    }

    /// A lease that has ended since the revision gets no time, so its keys expire after the restore.
    fn add_lease(&mut self, id: LeaseId, found: &LeaseResponse) -> Result<(), EtcdReadError> {
        let (keys, most) = (self.state.lease_key_count(id), limits::LEASE_KEYS);
        if keys > most {
            return Err(EtcdReadError::Unfit(format!(
                "the lease {:016x} has {keys} keys; the limit is {most}. Revoke it, or move keys to \
                 other leases",
                id.0.cast_signed()
            )));
        }
        if found.ttl < 0 && keys == 0 {
            return Ok(());
        }
        let millis = |seconds: i64| seconds.max(0).cast_unsigned().saturating_mul(1_000);
        let ttl_ms = millis(found.granted_ttl.max(1));
        let lease = Lease {
            kind: LeaseKind::Plain,
            ttl_ms,
            // etcd rounds down, and a lease must never end early.
            deadline_ms: millis(found.ttl.saturating_add(1)).min(ttl_ms),
            created: self.state.revision(),
            owner: None,
        };
        self.state.restore_lease(id, lease);
        Ok(())
    }
}

fn record(pair: &KeyValue) -> Result<(Key, Arc<Record>), EtcdReadError> {
    let unfit = |reason: &str| {
        let name = pair.key.escape_ascii().to_string();
        EtcdReadError::Unfit(format!(
            "`{name:.200}`: {reason}; change or delete this key in etcd"
        ))
    };
    let key = Key::from_bytes(&pair.key).map_err(|error| unfit(&error.to_string()))?;
    let (bytes, most) = (pair.value.len(), limits::ETCD_REQUEST_BYTES);
    if bytes > most {
        return Err(unfit(&format!(
            "value of {bytes} bytes is above the limit of {most} bytes"
        )));
    }
    let expiry = match pair.lease {
        0 => Expiry::Never,
        _ if key.starts_with(REVOCATION_KEYS) => {
            return Err(unfit("such a key revokes a token, and cannot have a lease"));
        }
        id => Expiry::Lease(LeaseId(id.cast_unsigned())),
    };
    let stamps = Stamps {
        create_revision: pair.create_revision,
        mod_revision: pair.mod_revision,
        version: pair.version,
    };
    let labels = Labels::shared(CONTENT_TYPE, ORIGIN);
    let record = Record::new(pair.value[..].into(), labels, stamps, expiry);
    Ok((key, Arc::new(record)))
}
