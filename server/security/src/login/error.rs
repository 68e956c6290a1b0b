//! Why a log-in is refused. The texts go to callers without a token and to the audit log, so they
//! never contain a proof, or the values of a rule.

use conclave_shared::ErrorCode;

/// A refused log-in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The request has the wrong form.
    #[error("{0}")]
    Invalid(String),
    /// The proof does not show who the caller is.
    #[error("the log-in was refused: {0}")]
    Unproven(String),
    /// The node gives no token for the proof.
    #[error("{0}")]
    Forbidden(String),
    /// The file or the provider does not work at present.
    #[error("log-in is unavailable: {0}")]
    Unavailable(String),
    #[error("too many log-ins are waiting for the identity provider; try again")]
    Busy,
}

impl LoginError {
    pub(super) fn unproven(reason: impl Into<String>) -> Self {
        Self::Unproven(reason.into())
    }

    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidArgument,
            Self::Unproven(_) => ErrorCode::Unauthenticated,
            Self::Forbidden(_) => ErrorCode::Forbidden,
            Self::Unavailable(_) => ErrorCode::LoginUnavailable,
            Self::Busy => ErrorCode::Overloaded,
        }
    }
}
