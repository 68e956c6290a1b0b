//! Errors as etcd's clients expect them. Clients match the texts that begin with `etcdserver: `.

use std::error::Error as _;
use std::sync::Arc;

use conclave_core::node::ServiceError;
use conclave_shared::ErrorCode;
use conclave_state::{InvalidBatch, LeaseRefusal, Rejection};
use http::StatusCode;
use tonic::{Code, Status};

use crate::gateway::{GatewayError, quota_refusal};

/// Tells apart errors that share a gRPC code. It is the source of a [`Status`], which is never sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub(super) enum StatusCause {
    Malformed,
    ClientDeadline,
    NoLeader,
    Overloaded,
    AccessRefused(ErrorCode),
}

impl StatusCause {
    pub(super) fn of(status: &Status) -> Option<Self> {
        status.source()?.downcast_ref().copied()
    }

    fn add_to(self, mut status: Status) -> Status {
        status.set_source(Arc::new(self));
        status
    }
}

/// Returns an error that etcd has too.
pub(super) fn known(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// Returns an error of a request that etcd would refuse too.
pub(super) fn invalid(text: &str) -> Status {
    known(Code::InvalidArgument, text)
}

/// Returns an error that only Conclave has.
pub(super) fn own(code: Code, text: impl std::fmt::Display) -> Status {
    Status::new(code, format!("conclave: {text}"))
}

/// Returns the error of a request that breaks the protocol. gRPC has the codes 2 and 13 for that.
pub(super) fn malformed(code: Code, why: impl std::fmt::Display) -> Status {
    StatusCause::Malformed.add_to(own(code, format_args!("the request {why}")))
}

pub(super) fn deadline_exceeded() -> Status {
    StatusCause::ClientDeadline.add_to(Status::deadline_exceeded("context deadline exceeded"))
}

pub(super) fn too_large() -> Status {
    invalid("request is too large")
}

pub(super) fn broken_body(error: impl std::fmt::Display) -> Status {
    own(
        Code::Cancelled,
        format_args!("the request broke off: {error}"),
    )
}

pub(super) fn late_body() -> Status {
    own(Code::DeadlineExceeded, "the request did not arrive in time")
}

pub(super) fn no_leader() -> Status {
    StatusCause::NoLeader.add_to(known(Code::Unavailable, "no leader"))
}

/// etcd's Go client resumes its watches at its next address after this. After "no leader" it would
/// give them up.
pub(super) fn blocked_by_disk() -> Status {
    own(
        Code::Unavailable,
        "this node's disk is full, so it gets no new changes; watch on another node",
    )
}

pub(super) fn stopped() -> Status {
    known(Code::Unavailable, "server stopped")
}

/// A write may have been applied, so clients do not repeat it. They do repeat a read.
pub(super) fn timed_out() -> Status {
    known(Code::Unavailable, "request timed out")
}

pub(super) fn overloaded() -> Status {
    StatusCause::Overloaded.add_to(known(Code::ResourceExhausted, "too many requests"))
}

pub(super) fn bad_token() -> Status {
    known(Code::Unauthenticated, "invalid auth token")
}

fn no_token() -> Status {
    StatusCause::AccessRefused(ErrorCode::Unauthenticated).add_to(invalid("user name is empty"))
}

pub(super) fn bad_password() -> Status {
    let text = "authentication failed, invalid user ID or password";
    StatusCause::AccessRefused(ErrorCode::Unauthenticated).add_to(invalid(text))
}

pub(super) fn tls_required() -> Status {
    let text =
        "this node is secured: use https://. A token that was sent without TLS must be revoked";
    StatusCause::AccessRefused(ErrorCode::TlsRequired).add_to(own(Code::PermissionDenied, text))
}

pub(super) fn denied() -> Status {
    StatusCause::AccessRefused(ErrorCode::Forbidden)
        .add_to(known(Code::PermissionDenied, "permission denied"))
}

pub(super) fn unsupported(what: impl std::fmt::Display) -> Status {
    own(Code::Unimplemented, format_args!("{what} is not supported"))
}

pub(super) fn internal(cause: impl std::fmt::Display) -> Status {
    tracing::error!(error = %cause, "a request of the etcd API failed: {cause}");
    own(
        Code::Internal,
        "internal error; see this node's log for the cause",
    )
}

/// Returns the status for metrics and the audit log, where a malformed request is no server error.
pub(super) fn counted_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::Unknown | Code::Internal
            if StatusCause::of(status) == Some(StatusCause::Malformed) =>
        {
            StatusCode::BAD_REQUEST
        }
        code => http_status(code),
    }
}

/// Returns the status that a JSON response with this code has.
pub(super) const fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::DeadlineExceeded | Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<GatewayError> for Status {
    fn from(error: GatewayError) -> Self {
        match error {
            GatewayError::NoToken => no_token(),
            GatewayError::Expired { .. }
            | GatewayError::Revoked(_)
            | GatewayError::Replaced(_)
            | GatewayError::Suspended(_)
            | GatewayError::Superseded(_) => bad_token(),
            // After this code, clients open a stream again, and each of its watches is checked anew.
            GatewayError::UnknownRecord(_) | GatewayError::Narrowed(_) => {
                own(Code::Unavailable, error.to_string())
            }
            GatewayError::Forbidden(detail) => {
                tracing::debug!("refused a request of the etcd API: {detail}");
                denied()
            }
            GatewayError::Service(error) => of_service(error),
            GatewayError::Multi(error) => internal(error),
        }
    }
}

pub(super) fn of_service(error: ServiceError) -> Status {
    match error {
        ServiceError::NoLeader { .. }
        | ServiceError::Starting(_)
        | ServiceError::Draining
        | ServiceError::Removed => no_leader(),
        ServiceError::OutcomeUnknown { .. } | ServiceError::NotCaughtUp { .. } => timed_out(),
        ServiceError::Overloaded => overloaded(),
        ServiceError::DiskFull | ServiceError::MemoryFull { .. } => {
            known(Code::ResourceExhausted, "mvcc: database space exceeded")
        }
        ServiceError::Lease(refusal) => lease_refused(refusal),
        ServiceError::Diverged(_) | ServiceError::OwnStateDiverged(_) => {
            own(Code::Unavailable, error)
        }
        ServiceError::TooManyStreams { .. } => own(Code::ResourceExhausted, error),
        ServiceError::ReadOnly => own(Code::PermissionDenied, error),
        ServiceError::InvalidArgument(_) => own(Code::InvalidArgument, error),
        error => internal(error),
    }
}

pub(super) fn lease_refused(refusal: LeaseRefusal) -> Status {
    match refusal {
        LeaseRefusal::Gone(_) => known(Code::NotFound, "requested lease not found"),
        LeaseRefusal::Exists(_) => known(Code::FailedPrecondition, "lease already exists"),
        LeaseRefusal::NotOwner(_) => denied(),
        LeaseRefusal::TooManyLeases | LeaseRefusal::TooManyKeys(_) => {
            own(Code::InvalidArgument, refusal)
        }
    }
}

pub(super) fn rejected(rejection: Rejection) -> Status {
    match rejection {
        Rejection::KeyNotFound => invalid("key not found"),
        Rejection::Lease(refusal) => lease_refused(refusal),
        Rejection::BatchTooLarge(limit) => own(Code::InvalidArgument, limit),
        // With etcd's text for a full database, clients would look for an alarm and compact.
        Rejection::QuotaExceeded { quota } => {
            own(Code::ResourceExhausted, quota_refusal(quota.as_ref()))
        }
        Rejection::Compacted => known(
            Code::OutOfRange,
            "mvcc: required revision has been compacted",
        ),
        Rejection::FutureRevision => known(
            Code::OutOfRange,
            "mvcc: required revision is a future revision",
        ),
        // Only the kind is logged: a rejection can contain a client's data.
        other => internal(format_args!(
            "unexpected rejection {:?}",
            std::mem::discriminant(&other)
        )),
    }
}

pub(super) fn invalid_batch(error: InvalidBatch) -> Status {
    match error {
        InvalidBatch::TooManySteps => invalid("too many operations in txn request"),
        InvalidBatch::KeyChangedTwice => invalid("duplicate key given in txn request"),
        InvalidBatch::WritesAndReadsHistory => own(Code::InvalidArgument, error),
    }
}
