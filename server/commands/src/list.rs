//! `conclave ls`.

use std::collections::VecDeque;

use clap::Args;
use conclave_base::util::text::escape_controls;
use conclave_client::{Conclave, Listing, Page, Record};
use conclave_shared::api::multi::MultiKey;

use super::connection::ClusterFlags;
use super::names::NameFlags;
use super::terminal::{Table, print, print_line, seconds, wall_time};
use super::{CommandResult, key_name, multi, say};
use crate::tool::{Status, ToolError};

/// Most listings in a row whose revision leaves the history before they end.
pub(crate) const MAX_LISTINGS: usize = 3;
/// Size of the JSON that is read before any is printed. Until then, a listing can start over.
const READ_AHEAD_BYTES: usize = 32 << 20;

#[derive(Debug, Args)]
pub struct ListFlags {
    /// List the names that start with this.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// List all keys below the prefix, with their whole names.
    #[arg(short, long)]
    recursive: bool,
    /// Also print revision, size and TTL, and after the name the time and author of the last write.
    #[arg(short, long, conflicts_with_all = ["null", "json", "count", "multi"])]
    long: bool,
    /// Print only the number of entries.
    #[arg(long, conflicts_with_all = ["null", "json"])]
    count: bool,
    /// End each name with a zero byte, and escape nothing.
    #[arg(short = '0', long, conflicts_with = "json")]
    null: bool,
    /// Leave out binary keys. For completion, which must not offer their displayed names.
    #[arg(long, hide = true, conflicts_with = "count")]
    text_only: bool,
    /// List multi-master keys.
    #[arg(long, conflicts_with_all = ["revision", "at"])]
    multi: bool,
    /// Print the API's JSON with values, one key per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    point: ListingPointFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The point in the history that is listed.
#[derive(Debug, Args)]
pub struct ListingPointFlags {
    /// Read the keys as they were at this revision.
    #[arg(long, value_name = "N", conflicts_with = "at")]
    revision: Option<u64>,
    /// Read the keys as they were at this time, such as 2026-01-31T12:00:00Z, or at an age such as 10m.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
}

impl ListingPointFlags {
    pub(crate) const fn is_now(&self) -> bool {
        self.revision.is_none() && self.at.is_none()
    }

    pub fn list(&self, cluster: &Conclave, prefix: &str) -> Listing {
        let listing = cluster.list(prefix);
        match (self.revision, &self.at) {
            // A mistyped revision may lie in the future, and `revision` would wait for it.
            (Some(revision), _) => listing.at(&revision.to_string()),
            (None, Some(time)) => listing.at(time),
            (None, None) => listing,
        }
    }
}

/// The pages of a listing that is printed.
pub(crate) struct PrintedListing {
    listing: Listing,
    ahead: VecDeque<Page>,
    /// The revision of the last page that was returned.
    revision: Option<u64>,
}

impl PrintedListing {
    /// Reads the first pages, and starts over if their revision is gone.
    pub(crate) async fn start(list: impl Fn() -> Listing) -> Result<Self, ToolError> {
        let (mut listing, mut ahead) = (list(), VecDeque::<Page>::new());
        let (mut listings, mut bytes) = (1, 0);
        while bytes < READ_AHEAD_BYTES
            && let Some(page) = listing.next_page().await?
        {
            let is_interrupted = ahead.front().is_some_and(|it| it.revision != page.revision);
            if is_interrupted && listings < MAX_LISTINGS {
                ahead.clear();
                (listing, listings, bytes) = (list(), listings + 1, 0);
                continue;
            }
            bytes += page.records.iter().map(|it| it.json.len()).sum::<usize>();
            bytes += page.folders.iter().map(String::len).sum::<usize>();
            ahead.push_back(page);
        }
        Ok(Self {
            listing,
            ahead,
            revision: None,
        })
    }

    /// Returns the next page. Calls `tell` if it has another revision than the page before.
    pub(crate) async fn next_page(
        &mut self,
        tell: impl Fn(&str),
    ) -> Result<Option<Page>, ToolError> {
        if self.ahead.is_empty() {
            self.ahead.extend(self.listing.next_page().await?);
        }
        let Some(page) = self.ahead.pop_front() else {
            return Ok(None);
        };
        let later = page.revision;
        if let Some(earlier) = self.revision.replace(later).filter(|it| *it != later) {
            tell(&format!(
                "the listing at revision {earlier} was interrupted; the remaining keys are of revision {later}"
            ));
        }
        Ok(Some(page))
    }
}

/// A key or a folder.
struct ListedName {
    name: Vec<u8>,
    json: String,
    /// Revision, size, TTL, time and author.
    details: [String; 5],
}

impl ListedName {
    fn bare(name: String, json: String) -> Self {
        let details = ["-"; 5].map(str::to_owned);
        Self {
            name: name.into_bytes(),
            json,
            details,
        }
    }

    fn folder(name: String) -> Self {
        let json = serde_json::json!({"prefix": name}).to_string();
        Self::bare(name, json)
    }

    fn key(record: Record) -> Self {
        Self {
            details: [
                record.mod_revision.to_string(),
                record.size.to_string(),
                record
                    .lease
                    .map_or(seconds(record.ttl), |_| "lease".to_owned()),
                record.modified_ms.map_or("-".to_owned(), wall_time),
                record.modified_by.clone().unwrap_or("-".to_owned()),
            ],
            name: record.key_bytes().to_vec(),
            json: record.json,
        }
    }
}

struct NamePrinter<'a> {
    flags: &'a ListFlags,
    table: Table<6>,
    count: usize,
    has_binary_keys: bool,
}

impl NamePrinter<'_> {
    fn print(&mut self, mut entries: Vec<ListedName>) -> Result<(), ToolError> {
        let flags = self.flags;
        self.count += entries.len();
        if flags.count {
            return Ok(());
        }
        let is_text = |entry: &ListedName| str::from_utf8(&entry.name).is_ok();
        if flags.text_only {
            entries.retain(is_text);
        }
        self.has_binary_keys |= !entries.iter().all(is_text);
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        let folder = flags
            .prefix
            .rfind('/')
            .filter(|_| !flags.recursive)
            .map_or(0, |at| at + 1);
        // A key that is named like the folder keeps its whole name.
        let short = |name: &[u8]| {
            name.get(folder..)
                .filter(|it| !it.is_empty())
                .unwrap_or(name)
                .to_owned()
        };
        if flags.long {
            return self.table.print(entries.into_iter().map(|entry| {
                let [revision, size, ttl, time, author] = entry.details;
                let name = key_name::shown(&short(&entry.name));
                [
                    revision,
                    size,
                    ttl,
                    name,
                    time,
                    flags.names.cell(Some(&author)),
                ]
            }));
        }
        let line = |entry: ListedName| match (flags.json, flags.null) {
            (true, _) => (entry.json + "\n").into_bytes(),
            (_, true) => [short(&entry.name), vec![0]].concat(),
            _ => (escape_controls(&key_name::shown(&short(&entry.name))) + "\n").into_bytes(),
        };
        print(&entries.into_iter().map(line).collect::<Vec<_>>().concat())
    }
}

pub(crate) async fn run(flags: ListFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let mut printer = NamePrinter {
        flags: &flags,
        table: Table::new(["REVISION", "SIZE", "TTL", "NAME", "MODIFIED", "AUTHOR"]),
        count: 0,
        has_binary_keys: false,
    };
    if flags.multi {
        list_multi(&cluster, &mut printer).await?;
    } else if flags.count && flags.recursive && flags.point.is_now() {
        print_line(&cluster.count(&flags.prefix).await?.to_string())?;
        return Ok(0);
    } else {
        let mut listing = PrintedListing::start(|| list(&cluster, &flags)).await?;
        while let Some(page) = listing.next_page(say).await? {
            let folders = page.folders.into_iter().map(ListedName::folder);
            printer.print(
                folders
                    .chain(page.records.into_iter().map(ListedName::key))
                    .collect(),
            )?;
        }
    }
    if flags.count {
        print_line(&printer.count.to_string())?;
    }
    if printer.has_binary_keys && !flags.json && !flags.null {
        say("some keys are not UTF-8, and are shown with \\xNN; --json has their exact names");
    }
    Ok(0)
}

fn list(cluster: &Conclave, flags: &ListFlags) -> Listing {
    let mut listing = flags.point.list(cluster, &flags.prefix);
    if !flags.recursive {
        listing = listing.folders();
    }
    if !flags.json {
        listing = listing.without_values();
    }
    listing
}

/// The API has no folders for multi-master keys, so they are made here.
async fn list_multi(cluster: &Conclave, printer: &mut NamePrinter<'_>) -> Result<(), ToolError> {
    let ListFlags {
        prefix, recursive, ..
    } = printer.flags;
    let (mut after, mut folder, mut has_more) = (String::new(), String::new(), true);
    while has_more {
        let (keys, mut entries);
        ((keys, has_more), entries) = (multi::page(cluster, prefix, &after).await?, Vec::new());
        for json in keys {
            let key = serde_json::from_str::<MultiKey>(json.get());
            after = key
                .map_err(|error| ToolError::new(Status::Unavailable, error.to_string()))?
                .key;
            let slash = after.get(prefix.len()..).and_then(|rest| rest.find('/'));
            match slash
                .filter(|_| !recursive)
                .map(|at| &after[..=prefix.len() + at])
            {
                Some(name) if name == folder => {}
                Some(name) => {
                    name.clone_into(&mut folder);
                    entries.push(ListedName::folder(folder.clone()));
                }
                None => entries.push(ListedName::bare(after.clone(), json.get().to_owned())),
            }
        }
        printer.print(entries)?;
    }
    Ok(())
}
