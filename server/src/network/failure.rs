//! Finds the cause of a failed connection.

use std::io;

use conclave_core::node::Reason;
use conclave_security::security::is_secret_mismatch;
use conclave_shared::api::cause::Cause;

/// Returns the error's text and its cause.
pub(super) fn reason_of(error: &io::Error) -> Reason {
    // A refused handshake has the error kind of a closed port, so it comes first.
    if let Some(refusal) = error.get_ref().and_then(|it| it.downcast_ref::<Reason>()) {
        return refusal.clone();
    }
    let cause = match error.kind() {
        _ if is_secret_mismatch(error) => Some(Cause::OtherSecret),
        io::ErrorKind::ConnectionRefused => Some(Cause::PortClosed),
        io::ErrorKind::TimedOut
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable => Some(Cause::NoResponse),
        _ => None,
    };
    Reason {
        text: error.to_string(),
        cause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_decides_the_cause_in_any_language() {
        let cause = |kind| reason_of(&io::Error::new(kind, "Verbindung verweigert")).cause;
        assert_eq!(
            cause(io::ErrorKind::ConnectionRefused),
            Some(Cause::PortClosed)
        );
        assert_eq!(
            cause(io::ErrorKind::HostUnreachable),
            Some(Cause::NoResponse)
        );
        assert_eq!(cause(io::ErrorKind::InvalidData), None);
    }

    #[test]
    fn a_refused_handshake_is_no_closed_port() {
        for refusal in [Reason::healing(), Reason::from("Connection refused")] {
            let error = io::Error::new(io::ErrorKind::ConnectionRefused, refusal.clone());
            assert_eq!(reason_of(&error), refusal);
        }
    }
}
