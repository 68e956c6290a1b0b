//! The table of the calls that are served. Every other call is answered with code 12.

use bytes::Bytes;
use futures::future::BoxFuture;
use tonic::Status;

use super::call::{EncodedReply, EtcdCall, ReplyStream, RequestStream};
use super::{cluster, keys, leases, watch};
use crate::metrics::Method::{self, Read, Write};

/// One call of the API.
pub(super) struct MethodRow {
    /// The path of the gRPC call after `/etcdserverpb.`.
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
    Stream(fn(&EtcdCall, RequestStream) -> Result<ReplyStream, Status>),
}

/// Decodes the request for a handler of one message.
macro_rules! unary {
    ($handler:path) => {
        MethodHandler::Unary(|call, bytes| {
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

const AUTHENTICATE: &str = "Auth/Authenticate";

#[rustfmt::skip]
pub(super) static METHODS: [MethodRow; 16] = [
    row("KV/Range", &["kv/range"], Read, unary!(keys::range)),
    row("KV/Put", &["kv/put"], Write, unary!(keys::put)),
    row("KV/Txn", &["kv/txn"], Write, unary!(keys::txn)),
    row("KV/DeleteRange", &["kv/deleterange"], Write, unary!(keys::delete_range)),
    row("KV/Compact", &["kv/compaction"], Write, unary!(keys::compact)),
    row("Watch/Watch", &["watch"], Read, MethodHandler::Stream(watch::watch)),
    row("Lease/LeaseGrant", &["lease/grant"], Write, unary!(leases::grant)),
    row("Lease/LeaseKeepAlive", &["lease/keepalive"], Write, MethodHandler::Stream(leases::keep_alive)),
    row("Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], Write, unary!(leases::revoke)),
    row("Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"], Read, unary!(leases::time_to_live)),
    row("Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], Read, unary!(leases::list)),
    row("Cluster/MemberList", &["cluster/member/list"], Read, unary!(cluster::members)),
    row("Maintenance/Status", &["maintenance/status"], Read, at_once!(cluster::status)),
    row("Maintenance/Alarm", &["maintenance/alarm"], Read, at_once!(cluster::alarms)),
    row("Maintenance/Defragment", &["maintenance/defragment"], Read, at_once!(cluster::defragment)),
    row(AUTHENTICATE, &["auth/authenticate"], Read, at_once!(cluster::authenticate)),
];

impl MethodRow {
    pub(super) fn of_grpc(path: &str) -> Option<&'static Self> {
        let name = path.strip_prefix("/etcdserverpb.")?;
        METHODS.iter().find(|row| row.grpc == name)
    }

    /// Also takes the paths of etcd 3.3, which clients still use by default.
    pub(super) fn of_json(path: &str) -> Option<&'static Self> {
        let starts = ["/v3/", "/v3beta/", "/v3alpha/"];
        let name = starts.iter().find_map(|start| path.strip_prefix(start))?;
        METHODS.iter().find(|row| row.json.contains(&name))
    }

    /// Returns true if the call ignores the client's token, which may be the one to replace.
    pub(super) fn is_login(&self) -> bool {
        self.grpc == AUTHENTICATE
    }
}
