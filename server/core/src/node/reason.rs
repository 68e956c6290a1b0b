//! The reason for a failure or a refusal: a text for people, and a cause for decisions.

use conclave_shared::api::cause::{Cause, HEALING};
use serde::{Deserialize, Deserializer, Serialize};

/// Why a call failed, or why a node refuses something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize)]
#[error("{text}")]
pub struct Reason {
    pub text: String,
    pub cause: Option<Cause>,
}

impl Reason {
    #[must_use]
    pub fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            cause: Some(cause),
        }
    }

    /// Returns the reason that a healing node gives to its peers and clients.
    #[must_use]
    pub fn healing() -> Self {
        Self::new(Cause::Healing, HEALING)
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self { text, cause: None }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl<'de> Deserialize<'de> for Reason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Releases before the previous one send no cause. Their text would call this node too old.
        let Ok((text, cause)) = <(String, Option<Cause>)>::deserialize(deserializer) else {
            let text = "it runs a release that is too old to be mixed with this one: upgrade it";
            return Ok(Self::new(Cause::TooOld, text));
        };

        // A forwarded `Unknown` would have the position of another cause in a later version.
        let cause = cause.filter(|it| *it != Cause::Unknown);
        Ok(Self { text, cause })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(frame: &[u8]) -> Reason {
        postcard::from_bytes(frame).unwrap()
    }

    #[test]
    fn the_cause_follows_the_text() {
        let reason = Reason::new(Cause::NameAtOtherAddress, "why");
        let frame = postcard::to_stdvec(&reason).unwrap();
        assert_eq!(frame, b"\x03why\x01\x07");
        assert_eq!(decoded(&frame), reason);
    }

    #[test]
    fn an_unknown_cause_leaves_the_text() {
        assert_eq!(decoded(b"\x03why\x01\x63"), Reason::from("why"));
    }

    #[test]
    fn a_text_without_a_cause_comes_from_a_release_that_is_too_old() {
        assert_eq!(decoded(b"\x03why").cause, Some(Cause::TooOld));
    }
}
