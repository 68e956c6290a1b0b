//! One history of all that clients saw, on any node and by any route or stream. The log orders all
//! changes of keys, locks and leases, so a log index stands for what an answer or an event showed.

use std::collections::BTreeMap;
use std::time::Instant;

use conclave_base::runtime::clock;
use conclave_core::node::AnswerMeta;
use conclave_shared::ReadLevel;
use conclave_state::StateView;

/// The violations that these checks report.
pub(crate) const OLD_DEFAULT_READ: &str = "a `default` read went back";
const OLD_CONSISTENT_READ: &str = "a `consistent` read went back";
const WRONG_AGE: &str = "a state was older than its reported age";

#[derive(Debug, Default)]
pub(crate) struct Visibility {
    /// Each time that a client saw a higher log index than any client before.
    newest: Vec<(Instant, u64)>,
    /// The digests of the whole states that clients saw, by applied index.
    hashes: BTreeMap<u64, u64>,
    pub(crate) wrong: Vec<String>,
}

impl Visibility {
    /// Records that a client sees the effect of the entry at `index`.
    pub(crate) fn saw(&mut self, index: u64) {
        if self.newest.last().is_none_or(|(_, newest)| *newest < index) {
            self.newest.push((clock::now(), index));
        }
    }

    fn seen_before(&self, moment: Instant) -> u64 {
        let earlier = self.newest.partition_point(|(at, _)| *at < moment);
        self.newest[..earlier].last().map_or(0, |(_, index)| *index)
    }

    /// Checks and records the answer to a read that was sent at `began`.
    pub(crate) fn read(&mut self, level: ReadLevel, began: Instant, meta: &AnswerMeta) {
        let by_level = match level {
            ReadLevel::Stale => None,
            ReadLevel::Default => Some((began, OLD_DEFAULT_READ)),
            ReadLevel::Consistent => Some((began, OLD_CONSISTENT_READ)),
        };
        let by_age = meta
            .last_contact
            .and_then(|age| Some((began.checked_sub(age)?, WRONG_AGE)));
        let (index, node) = (meta.applied_index, &meta.served_by);
        for (moment, violation) in by_level.into_iter().chain(by_age) {
            let seen = self.seen_before(moment);
            if index < seen {
                self.wrong.push(format!(
                    "{violation}: `{node}` showed {index} after {seen} was seen"
                ));
            }
        }
        self.saw(index);
    }

    /// Checks that all nodes show the same keys, locks and leases at one index.
    pub(crate) fn compare(&mut self, view: &StateView) {
        let (index, hash) = (view.applied_index, view.hash());
        if *self.hashes.entry(index).or_insert(hash) != hash {
            self.wrong.push(format!("two states differ at {index}"));
        }
    }
}
