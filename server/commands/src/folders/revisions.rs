//! `conclave history --prefix` and `--by`: the revisions of a folder, or of all keys.

use std::collections::BTreeSet;

use conclave_client::ReadLevel;
use conclave_shared::api::events::KeyChange;
use conclave_shared::plan::{Difference, PlanAction, PlanSummary};
use conclave_shared::{KeyPage, limits};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{folder_name, report, warn_of_empty};
use crate::connection::ClusterFlags;
use crate::history::Author;
use crate::names::NameFlags;
use crate::terminal::{Table, print_line, wall_time};
use crate::{CommandResult, say};

/// The number of keys that one line names.
const MAX_NAMED_KEYS: usize = 5;

/// A page of `GET /api/history` that has only changes of keys.
#[derive(Deserialize)]
pub(super) struct KeyEventPage<E> {
    pub(super) events: Vec<E>,
    pub(super) next: Option<String>,
    oldest: u64,
}

/// The changes of one revision, which may come in several pages.
struct FolderRevision {
    first: KeyChange,
    summary: PlanSummary,
    names: BTreeSet<String>,
}

impl FolderRevision {
    fn add(&mut self, change: &KeyChange, folder: &str) {
        let difference = match (change.bytes, change.previous_revision) {
            (None, _) => Difference::Removed,
            (Some(_), None) => Difference::Added,
            (Some(_), Some(_)) => Difference::Changed,
        };
        self.summary
            .count(PlanAction::Write(difference), String::new);
        let name = change
            .key
            .strip_prefix(folder)
            .filter(|name| !name.is_empty());
        self.names.insert(name.unwrap_or(&change.key).to_owned());
        if self.names.len() > MAX_NAMED_KEYS {
            self.names.pop_last();
        }
    }

    fn into_row(self, authors: NameFlags) -> [String; 5] {
        let more = self.summary.writes() - self.names.len() as u64;
        let mut names = Vec::from_iter(self.names).join(", ");
        if more > 0 {
            names += &format!(" and {more} more");
        }
        [
            self.first.revision.to_string(),
            wall_time(self.first.wall_time_ms),
            report::counts(&self.summary),
            authors.cell(self.first.client.as_deref()),
            names,
        ]
    }
}

pub(crate) async fn run(
    connection: &ClusterFlags,
    prefix: &str,
    by: Option<&Author>,
    authors: NameFlags,
    is_json: bool,
) -> CommandResult {
    let (cluster, folder) = (connection.open()?, folder_name(prefix));
    // The listing has the read level, and gives the revision that the node's history must have.
    let listing = cluster.request("GET", "/api/keys?keys=true&limit=1");
    let listing = listing
        .query("prefix", &folder)
        .query("level", connection.level);
    let now: KeyPage = listing.send().await?.json()?;
    if now.keys.is_empty() && !folder.is_empty() {
        warn_of_empty(&folder);
    }
    let mut first = cluster
        .request("GET", "/api/history?types=put,delete,expire")
        .query("prefix", &folder)
        .query("limit", limits::PAGE_ENTRIES)
        .query("min_revision", now.revision);
    // `min_revision` makes a page fresh, so only `stale` is passed on: it keeps the request on one node.
    if connection.level == ReadLevel::Stale {
        first = first.query("level", connection.level);
    }
    if let Some(by) = by {
        // The node selects every label that contains the name, also one that merely claims it.
        first = first.query("client", by.lasting_part());
    }
    let is_selected = |it: &KeyChange| by.is_none_or(|by| by.has_written(it.client.as_deref()));
    let mut table = Table::new(["REVISION", "TIME", "CHANGE", "CLIENT", "KEYS"]);
    let (mut request, mut open, mut is_found) = (first.clone(), None, false);
    loop {
        let response = request.send().await?;
        let mut page: KeyEventPage<KeyChange> = response.json()?;
        is_found |= page.events.iter().any(is_selected);
        if is_json {
            let raw: KeyEventPage<&RawValue> = response.json()?;
            let all = page.events.iter().zip(&raw.events);
            all.filter(|(change, _)| is_selected(change))
                .try_for_each(|(_, json)| print_line(json.get()))?;
        } else {
            page.events.retain(is_selected);
            let complete = group(&page, &folder, &mut open);
            table.print(complete.into_iter().map(|it| it.into_row(authors)))?;
        }
        let Some(next) = page.next else {
            if !is_found && let Some(by) = by {
                by.say_none_found();
            }
            if page.oldest > 1 {
                say(&format!(
                    "changes before revision {} are no longer kept",
                    page.oldest
                ));
            }
            return Ok(0);
        };
        request = first.clone().query("before", next);
    }
}

/// Returns the revisions that this page completes. `open` is the one that may go on in the next page.
fn group(
    page: &KeyEventPage<KeyChange>,
    folder: &str,
    open: &mut Option<FolderRevision>,
) -> Vec<FolderRevision> {
    let mut complete = Vec::new();
    for change in &page.events {
        complete.extend(open.take_if(|it| it.first.revision != change.revision));
        let new = || FolderRevision {
            first: change.clone(),
            summary: PlanSummary::default(),
            names: BTreeSet::new(),
        };
        open.get_or_insert_with(new).add(change, folder);
    }
    complete.extend(open.take_if(|_| page.next.is_none()));
    complete
}
