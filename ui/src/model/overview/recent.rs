//! The last events as one line each.

use crate::model::{
    address::{Address, Screen},
    news::{KeyEvent, LiveEvent},
    text::size,
};

/// Number of events shown.
pub const SHOWN: usize = 8;
/// One event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentEvent {
    /// Unique id.
    pub number: u64,
    pub revision: Option<u64>,
    /// What happened, one word.
    pub kind: String,
    /// The affected key, lock or node.
    pub what: String,
    /// Detail, such as size or holder.
    pub more: String,
    /// The link target.
    pub to: Address,
}

/// Formats an event as one line with the unique id `number`.
#[must_use]
pub fn line(number: u64, news: &LiveEvent) -> RecentEvent {
    let (kind, what, more, to) = match news {
        LiveEvent::Key(event, change) => (
            event.as_str(),
            change.key.clone(),
            match (event, change.bytes) {
                (KeyEvent::Put, Some(bytes)) => size(bytes),
                _ => String::new(),
            },
            Address::of(Screen::Keys).with("key", Some(&change.key)),
        ),
        LiveEvent::Lock(change) => (
            change.change.as_str(),
            change.lock.clone(),
            change.owner.clone(),
            Address::of(Screen::Locks).with("lock", Some(&change.lock)),
        ),
        LiveEvent::Member(change) => {
            let words = change
                .changes
                .iter()
                .map(|one| format!("{} {}", one.node, one.change));
            (
                "members",
                words.collect::<Vec<_>>().join(", "),
                String::new(),
                Address::of(Screen::Nodes),
            )
        }
        LiveEvent::Leader(change) => (
            "leader",
            change
                .leader
                .clone()
                .unwrap_or_else(|| "no leader".to_owned()),
            format!("term {}", change.term),
            Address::of(Screen::Nodes),
        ),
        LiveEvent::Gap { after, oldest } => (
            "gap",
            format!("{after} to {oldest} no longer kept"),
            String::new(),
            Address::of(Screen::Events),
        ),
    };
    RecentEvent {
        number,
        revision: news.revision(),
        kind: kind.to_owned(),
        what,
        more,
        to,
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::events::{KeyChange, LeaderChange};

    use super::*;

    fn put(revision: u64) -> LiveEvent {
        let change = KeyChange {
            key: format!("k{revision}"),
            revision,
            origin: "node0".to_owned(),
            client: None,
            wall_time_ms: 0,
            bytes: Some(2_048),
            previous_bytes: None,
            previous_revision: None,
        };
        LiveEvent::Key(KeyEvent::Put, change)
    }

    #[test]
    fn a_line_leads_to_what_it_names() {
        let line = line(1, &put(7));
        assert_eq!(line.to.href(), "/ui/keys?key=k7");
        assert_eq!((line.kind.as_str(), line.more.as_str()), ("put", "2.0 KiB"));
        assert_eq!(line.revision, Some(7));
    }

    #[test]
    fn a_lost_leader_is_an_event() {
        let lost = LiveEvent::Leader(LeaderChange {
            leader: None,
            term: 8,
        });
        assert_eq!(line(1, &lost).what, "no leader");
    }
}
