//! A contender's actions and their results. Contender processes print each as one line of JSON.

use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

/// What a contender did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContenderAction {
    /// Acquired the lock.
    Granted,
    /// Renewed the session.
    Renewed,
    /// Wrote the guarded key.
    Guarded,
    /// Wrote the unfenced file (the cell); `found` is the token it held before.
    Cell,
    /// Released the lock.
    Released,
}

const WORDS: [(ContenderAction, &str); 5] = [
    (ContenderAction::Granted, "granted"),
    (ContenderAction::Renewed, "renewed"),
    (ContenderAction::Guarded, "guarded"),
    (ContenderAction::Cell, "cell"),
    (ContenderAction::Released, "released"),
];

/// One action of a contender. Times are nanoseconds of the machine's monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContenderEntry {
    pub contender: usize,
    pub what: ContenderAction,
    /// The fencing token that the contender last received.
    pub token: u64,
    pub session: String,
    /// HTTP status; 0 if there was no response.
    pub status: u16,
    /// The revision returned by a guarded write, or the token found in the cell.
    pub found: Option<u64>,
    /// When the request started.
    pub began: u64,
    pub ended: u64,
}

impl ContenderEntry {
    /// Returns the entry as one line of JSON.
    #[must_use]
    pub fn line(&self) -> String {
        let word = WORDS.iter().find(|(what, _)| *what == self.what);
        json!({
            "contender": self.contender, "what": word.map(|(_, word)| word), "token": self.token,
            "session": self.session, "status": self.status, "found": self.found,
            "began": self.began, "ended": self.ended,
        })
        .to_string()
    }

    /// Parses the output of `line`; `None` if it is malformed.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let body: Value = serde_json::from_str(line).ok()?;
        let word = body["what"].as_str()?;
        let (what, _) = WORDS.iter().find(|(_, one)| *one == word)?;
        Some(Self {
            contender: usize::try_from(body["contender"].as_u64()?).ok()?,
            what: *what,
            token: body["token"].as_u64()?,
            session: body["session"].as_str()?.to_owned(),
            status: u16::try_from(body["status"].as_u64()?).ok()?,
            found: body["found"].as_u64(),
            began: body["began"].as_u64()?,
            ended: body["ended"].as_u64()?,
        })
    }
}

/// Returns nanoseconds of the clock that all processes of this machine share.
pub(super) fn now() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    seconds * 1_000_000_000 + u64::try_from(now.tv_nsec).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_the_entry() {
        for (what, _) in WORDS {
            let entry = ContenderEntry {
                contender: 3,
                what,
                token: 77,
                session: "s\"1".to_owned(),
                status: 412,
                found: (what == ContenderAction::Cell).then_some(5),
                began: 1,
                ended: now(),
            };
            assert_eq!(ContenderEntry::parse(&entry.line()), Some(entry));
        }
        assert_eq!(ContenderEntry::parse("{}"), None);
    }
}
