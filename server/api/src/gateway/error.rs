//! Why the gateway refuses a request. Each API maps this to its own statuses.

use conclave_core::node::ServiceError;
use conclave_shared::ErrorCode;

use crate::multi;

#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    #[error("no token: this node is secured")]
    NoToken,
    #[error("token {name} expired {ago} s ago by this node's clock; create a new token")]
    Expired { name: String, ago: u64 },
    #[error("token {0} was revoked; create a token with another name")]
    Revoked(String),
    #[error("token {0} was replaced or deleted, or is of another cluster; ask for the present one")]
    Replaced(String),
    #[error("token {0} was suspended by a restore; run conclave token create {0} --replace")]
    Suspended(String),
    #[error("{0} has a recorded token, so its offline tokens and certificates are refused")]
    Superseded(String),
    #[error("this node does not know the token {0} yet")]
    UnknownRecord(String),
    #[error("token {0} has lost a permission during this request; repeat the request")]
    Narrowed(String),
    #[error("{0}")]
    Forbidden(String),
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Multi(#[from] multi::Error),
}

impl GatewayError {
    /// Returns the code of an error that is about the caller's access, and not about the node.
    pub(crate) const fn access_refusal(&self) -> Option<ErrorCode> {
        match self {
            Self::NoToken
            | Self::Expired { .. }
            | Self::Revoked(_)
            | Self::Replaced(_)
            | Self::Suspended(_)
            | Self::Superseded(_) => Some(ErrorCode::Unauthenticated),
            Self::Forbidden(_) | Self::Narrowed(_) => Some(ErrorCode::Forbidden),
            Self::UnknownRecord(_) | Self::Service(_) | Self::Multi(_) => None,
        }
    }
}
