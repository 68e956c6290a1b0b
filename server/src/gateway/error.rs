//! Why the gateway refuses a request. Each API maps this to its own statuses.

use crate::multi;
use crate::node::ServiceError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum GatewayError {
    #[error("no token: this node is secured")]
    NoToken,
    #[error("token {name} expired {ago} s ago by this node's clock; create a new token")]
    Expired { name: String, ago: u64 },
    #[error("token {0} was revoked; create a token with another name")]
    Revoked(String),
    #[error("{0}")]
    Forbidden(String),
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Multi(#[from] multi::Error),
}
