//! The reason for a failure or a refusal: a text for people, and a cause for decisions.

use conclave_shared::api::cause::{Cause, HEALING};
use serde::{Deserialize, Deserializer, Serialize};

/// Why a call failed, or why a node refuses something.
///
/// In the peer protocol a reason must end its frame, because 0.8.0 sends and reads only the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{text}")]
pub struct Reason {
    pub text: String,
    #[serde(deserialize_with = "known_cause")]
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

fn known_cause<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Cause>, D::Error> {
    let sent = Option::<Cause>::deserialize(deserializer);
    // A forwarded `Unknown` would have the position of another cause in a later version.
    let known = sent.map(|cause| cause.filter(|it| *it != Cause::Unknown));
    // A frame of 0.8.0 ends after the text.
    known.or(Ok(None))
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
        let text: String = postcard::from_bytes(&frame).unwrap();
        assert_eq!(text, "why", "as 0.8.0 reads it");
    }

    #[test]
    fn a_missing_or_unknown_cause_leaves_the_text() {
        assert_eq!(decoded(b"\x03why"), Reason::from("why"));
        assert_eq!(decoded(b"\x03why\x01\x63"), Reason::from("why"));
    }
}
