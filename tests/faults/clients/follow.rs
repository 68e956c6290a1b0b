//! The job `follow`: a folder that changes in transactions, and what its followers must show.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_tests::Request;
use serde_json::json;

use super::cell::{CellResult, ClientCell, ClientKind, require};
use super::row::{RowSite, SOON};

pub(super) const PREFIX: &str = "app/ä +/";
/// Time in which a follower that has had a result shows a change, also right after a fault.
const CURRENT_WITHIN: Duration = Duration::from_secs(15);

/// The folder after one change.
struct FolderVersion {
    /// Counts the clusters of the row, because each has its own revisions.
    cluster: usize,
    revision: u64,
    /// What an adapter prints after the revision.
    summary: String,
}

#[derive(Default)]
pub(super) struct ChangingFolder {
    /// The number of keys that never change. They stand between those that do.
    pub(super) fillers: Cell<usize>,
    cluster: Cell<usize>,
    versions: RefCell<Vec<FolderVersion>>,
}

impl ChangingFolder {
    /// Makes the next change write the whole folder, to a cluster that does not have it.
    pub(super) fn move_to_a_new_cluster(&self) {
        self.cluster.set(self.cluster.get() + 1);
    }

    /// Adds, changes and deletes keys at both ends of the folder, in one transaction.
    pub(super) async fn change(&self, site: &RowSite) {
        let (round, cluster) = (self.versions.borrow().len(), self.cluster.get());
        let text = format!("{round}: ü\u{2028}🔑\n\n").into_bytes();
        let marks = BTreeMap::from([
            ("a".to_owned(), text.clone()),
            ("binary".to_owned(), vec![255, 0]),
            ("empty".to_owned(), Vec::new()),
            (format!("round{}", round + 1), text.clone()),
            ("z".to_owned(), text),
        ]);
        let put = |name: &str, value: &[u8]| {
            let (key, value) = (format!("{PREFIX}{name}"), BASE64_STANDARD.encode(value));
            json!({"op": "put", "key": key, "value_base64": value})
        };
        let mut operations = vec![json!({"op": "delete", "key": format!("{PREFIX}round{round}")})];
        if self.versions.borrow().last().map(|it| it.cluster) != Some(cluster) {
            operations.extend((0..self.fillers.get()).map(|it| put(&format!("f{it}"), b"")));
        }
        let mut summary = (marks.len() + self.fillers.get()).to_string();
        for (name, value) in &marks {
            operations.push(put(name, value));
            summary += &format!(" {name}=");
            summary.extend(value.iter().map(|byte| format!("{byte:02x}")));
        }
        let request = Request::post("/api/txn", json!({"then": operations}).to_string())
            .header("Idempotency-Key", &format!("round-{round}"));
        let answer = site.ask(&request).await.expect_status(200).json();
        self.versions.borrow_mut().push(FolderVersion {
            cluster,
            revision: answer["revision"].as_u64().expect("a revision"),
            summary,
        });
    }

    fn is_newest(&self, state: &str) -> bool {
        let versions = self.versions.borrow();
        let summary = state.split_once(' ').map(|(_, summary)| summary);
        summary == versions.last().map(|it| it.summary.as_str())
    }

    /// Returns the cluster and the revision of a state, if the folder was so at that revision.
    fn moment_of(&self, state: &str) -> Option<(usize, u64)> {
        let (revision, summary) = state.split_once(' ')?;
        let revision: u64 = revision.parse().ok()?;
        let versions = self.versions.borrow();
        let cluster = versions.iter().find(|it| it.summary == summary)?.cluster;
        let mut earlier = versions.iter().filter(|it| it.revision <= revision);
        let written = earlier.rfind(|it| it.cluster == cluster)?;
        (written.summary == summary).then_some((cluster, revision))
    }
}

impl ClientCell {
    /// Waits until every follower shows the last change.
    pub(super) async fn wait_for_last_change(&self) -> CellResult {
        for follower in self.active() {
            let is_new = follower.said("state").is_empty();
            let limit = if is_new { SOON } else { CURRENT_WITHIN };
            self.within(limit, "shows the last change", async || {
                let state = follower.said("state").pop().unwrap_or_default();
                require(self.site.folder.is_newest(&state), || {
                    format!("state `{state:.40}`, {}", follower.error())
                })
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until each of Python's mappings gives this answer to whether it is current.
    pub(super) async fn wait_mappings_say(&self, answer: &str) -> CellResult {
        if self.client != ClientKind::PythonMapping {
            return Ok(());
        }
        for mapping in self.active() {
            self.until(&format!("says `current {answer}`"), async || {
                let last = mapping.said("current").pop();
                require(last.as_deref() == Some(answer), || format!("{last:?}"))
            })
            .await?;
        }
        Ok(())
    }

    pub(super) async fn wait_current(&self) -> CellResult {
        self.wait_for_last_change().await?;
        self.wait_mappings_say("yes").await
    }

    /// Checks that each state is the folder at its revision, and that none goes back in time.
    pub(super) fn check_whole_and_ordered(&self) -> CellResult {
        for follower in &self.adapters {
            let mut previous = None;
            for state in follower.said("state") {
                let moment = self.site.folder.moment_of(&state);
                require(moment.is_some(), || format!("no whole revision: {state}"))?;
                require(moment >= previous, || {
                    format!("went back from {previous:?} to {moment:?}")
                })?;
                previous = moment;
            }
        }
        Ok(())
    }
}
