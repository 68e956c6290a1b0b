//! The table of the calls that are served. Every other call is answered with code 12.

use bytes::Bytes;
use conclave_core::metrics::Method::{self, Other, Read, Write};
use futures::future::{BoxFuture, ready};
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, ReplyStream, RequestStream};
use super::{cluster, elections, error, keys, leases, locks, probes, snapshot, watch};

/// One call of the API.
pub(super) struct MethodRow {
    /// The path of the gRPC call after `/`.
    grpc: &'static str,
    /// The paths of the JSON call after `/v3/`.
    json: &'static [&'static str],
    /// The label `method` in `/metrics`.
    pub(super) class: Method,
    pub(super) handler: MethodHandler,
}

#[derive(Clone, Copy)]
pub(super) enum MethodHandler {
    Unary(fn(EtcdCall, Bytes) -> BoxFuture<'static, Result<EncodedReply, Status>>),
    /// A unary call that may wait for long. It takes the slot of a stream, not that of a call.
    Waiting(fn(EtcdCall, Bytes) -> BoxFuture<'static, Result<EncodedReply, Status>>),
    /// The future opens the stream. It must not wait for a request: a WebSocket has none yet.
    Stream(fn(&EtcdCall, RequestStream) -> BoxFuture<'_, Result<ReplyStream, Status>>),
}

/// Decodes the request for a handler of one message.
macro_rules! unary {
    ($handler:path) => {
        unary!($handler, Unary)
    };
    ($handler:path, $kind:ident) => {
        MethodHandler::$kind(|call, bytes| {
            Box::pin(async move {
                let request = call.encoding.decode(&bytes)?;
                drop(bytes);
                $handler(&call, request).await
            })
        })
    };
}

/// As `unary`, for a handler that never waits.
macro_rules! at_once {
    ($handler:path) => {
        MethodHandler::Unary(|call, bytes| {
            Box::pin(async move { $handler(&call, &call.encoding.decode(&bytes)?) })
        })
    };
}

/// For a handler that opens its stream at once.
macro_rules! stream {
    ($handler:path) => {
        MethodHandler::Stream(|call, requests| Box::pin(ready($handler(call, requests))))
    };
}

/// As `stream`, for a stream that shows changes.
macro_rules! changes {
    ($handler:path) => {
        MethodHandler::Stream(|call, requests| {
            Box::pin(async move {
                call.check_room_for_changes().await?;
                $handler(call, requests)
            })
        })
    };
}

const fn row(
    grpc: &'static str,
    json: &'static [&'static str],
    class: Method,
    handler: MethodHandler,
) -> MethodRow {
    MethodRow {
        grpc,
        json,
        class,
        handler,
    }
}

const AUTHENTICATE: &str = "etcdserverpb.Auth/Authenticate";

#[rustfmt::skip]
pub(super) static METHODS: [MethodRow; 28] = [
    row("etcdserverpb.KV/Range", &["kv/range"], Read, unary!(keys::range)),
    row("etcdserverpb.KV/Put", &["kv/put"], Write, unary!(keys::put)),
    row("etcdserverpb.KV/Txn", &["kv/txn"], Write, unary!(keys::txn)),
    row("etcdserverpb.KV/DeleteRange", &["kv/deleterange"], Write, unary!(keys::delete_range)),
    row("etcdserverpb.KV/Compact", &["kv/compaction"], Write, unary!(keys::compact)),
    row("etcdserverpb.Watch/Watch", &["watch"], Read, changes!(watch::watch)),
    row("etcdserverpb.Lease/LeaseGrant", &["lease/grant"], Write, unary!(leases::grant)),
    row("etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], Write, stream!(leases::keep_alive)),
    row("etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], Write, unary!(leases::revoke)),
    row("etcdserverpb.Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"], Read, unary!(leases::time_to_live)),
    row("etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], Read, unary!(leases::list)),
    row("etcdserverpb.Cluster/MemberList", &["cluster/member/list"], Read, unary!(cluster::members)),
    row("etcdserverpb.Maintenance/Status", &["maintenance/status"], Read, at_once!(cluster::status)),
    row("etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], Read, at_once!(cluster::alarms)),
    row("etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"], Read, at_once!(cluster::defragment)),
    row(AUTHENTICATE, &["auth/authenticate"], Read, unary!(cluster::authenticate)),
    row("etcdserverpb.Auth/AuthStatus", &["auth/status"], Read, at_once!(cluster::auth_status)),
    row("etcdserverpb.Maintenance/Snapshot", &["maintenance/snapshot"], Other, MethodHandler::Stream(|call, _| Box::pin(snapshot::snapshot(call)))),
    row("etcdserverpb.Maintenance/MoveLeader", &["maintenance/transfer-leadership"], Write, unary!(cluster::move_leader)),
    row("v3lockpb.Lock/Lock", &["lock/lock"], Other, unary!(locks::lock, Waiting)),
    row("v3lockpb.Lock/Unlock", &["lock/unlock"], Write, unary!(locks::unlock)),
    row("v3electionpb.Election/Campaign", &["election/campaign"], Other, unary!(elections::campaign, Waiting)),
    row("v3electionpb.Election/Proclaim", &["election/proclaim"], Write, unary!(elections::proclaim)),
    row("v3electionpb.Election/Resign", &["election/resign"], Write, unary!(elections::resign)),
    row("v3electionpb.Election/Leader", &["election/leader"], Read, unary!(elections::leader)),
    row("v3electionpb.Election/Observe", &["election/observe"], Read, changes!(elections::observe)),
    row("grpc.health.v1.Health/Check", &[], Other, at_once!(probes::check)),
    row("grpc.health.v1.Health/Watch", &[], Other, stream!(probes::watch)),
];

impl MethodRow {
    pub(super) fn of_grpc(path: &str) -> Option<&'static Self> {
        let name = path.strip_prefix('/')?;
        METHODS.iter().find(|row| row.grpc == name)
    }

    /// Also takes the paths of etcd 3.3, which clients still use by default.
    pub(super) fn of_json(path: &str) -> Option<&'static Self> {
        let starts = ["/v3/", "/v3beta/", "/v3alpha/"];
        let name = starts.iter().find_map(|start| path.strip_prefix(start))?;
        METHODS.iter().find(|row| row.json.contains(&name))
    }

    /// Probes need no token, and a login ignores it: it may be the one to replace.
    pub(super) fn needs_token(&self) -> bool {
        self.grpc != AUTHENTICATE && !self.is_health_check()
    }

    pub(super) fn is_health_check(&self) -> bool {
        self.grpc.starts_with("grpc.health.")
    }
}

/// Returns the error of a call that is not served. `path` is that of gRPC or of JSON.
pub(super) fn not_served(call: impl std::fmt::Display, path: &str) -> Status {
    let advice = if MethodRow::of_json(path).is_some() {
        "; use POST"
    } else if path.contains(".Cluster/Member") || path.contains("/cluster/member/") {
        "; start a new member with `conclave -join`, and remove one with `conclave members remove`"
    } else if path.contains(".Auth/") || path.contains("/auth/") {
        "; there are no users or roles. Start the nodes with -secret, and create passwords with \
         `conclave token create`"
    } else {
        ""
    };
    error::own(
        Code::Unimplemented,
        format_args!("{call} is not supported{advice}"),
    )
}
