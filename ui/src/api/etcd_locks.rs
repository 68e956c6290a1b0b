//! The search for etcd's locks and elections.
//!
//! It begins with the leases, so its work does not grow with the store. Keys are searched only if
//! there are too many leases, or if the token may not see their keys.

use conclave_shared::KeyPage;
use leptos::prelude::*;

use super::{Login, keys::read_current, leases};
use crate::model::{
    access::ListedNames,
    failure::ApiError,
    key_id,
    locks::etcd::{EtcdQueue, EtcdQueues, queue_of},
};

/// Entries of a page, and the pages that are searched: of leases, and of each prefix.
const PAGE_ENTRIES: usize = 1_000;
const MAX_PAGES: usize = 2;
/// A page has only the first keys of a lease. This many leases are also read one by one, if they
/// have no more keys than `MAX_LEASE_KEYS`.
const MAX_WHOLE_LEASES: usize = 20;
const MAX_LEASE_KEYS: u64 = 200;
const MAX_QUEUES: usize = 50;
/// The values of a queue are read if they have at most this many bytes together.
const MAX_VALUE_BYTES: u64 = 64 << 10;

#[derive(Default)]
struct QueueSearch {
    prefixes: Vec<String>,
    /// The folders of the first queues, in order.
    folders: Vec<String>,
    found: EtcdQueues,
}

/// Finds the queues that start with `prefix` and that the token may read.
pub(crate) async fn find(prefix: &str) -> Result<EtcdQueues, ApiError> {
    let mut prefixes = match Login::of_tab().token.get_untracked() {
        Some(token) if !token.may_list(ListedNames::Keys, prefix) => {
            token.prefixes(ListedNames::Keys)
        }
        _ => vec![prefix.to_owned()],
    };
    prefixes.retain(|own| own.starts_with(prefix));
    let mut search = QueueSearch {
        prefixes: prefixes.clone(),
        ..QueueSearch::default()
    };
    if !prefixes.is_empty() && !search.scan_leases().await? {
        for prefix in &prefixes {
            search.scan_keys(prefix).await?;
        }
    }
    for folder in std::mem::take(&mut search.folders) {
        search.read_queue(folder).await?;
    }
    Ok(search.found)
}

impl QueueSearch {
    fn count(&mut self, entries: usize) {
        self.found.requests += 1;
        self.found.entries += entries;
    }

    fn consider(&mut self, id: &str, lease: &str) {
        if let Some(folder) = queue_of(id, lease)
            && self
                .prefixes
                .iter()
                .any(|it| folder.starts_with(it.as_str()))
            && let Err(at) = self.folders.binary_search(&folder)
        {
            self.folders.insert(at, folder);
            self.found.is_cut |= self.folders.len() > MAX_QUEUES;
            self.folders.truncate(MAX_QUEUES);
        }
    }

    /// Returns true if it has seen all keys of all leases.
    async fn scan_leases(&mut self) -> Result<bool, ApiError> {
        let (mut start, mut whole, mut is_complete) = (String::new(), 0, true);
        for _ in 0..MAX_PAGES {
            let page = leases::page(&start, PAGE_ENTRIES).await?;
            self.count(page.leases.len());
            for lease in page.leases {
                let mut ids = key_id::of_lease(&lease);
                if (ids.len() as u64) < lease.key_count {
                    if lease.keys.is_some()
                        && lease.key_count <= MAX_LEASE_KEYS
                        && whole < MAX_WHOLE_LEASES
                    {
                        whole += 1;
                        ids = leases::lease(&lease.id)
                            .await?
                            .as_ref()
                            .map(key_id::of_lease)
                            .unwrap_or_default();
                        self.count(ids.len());
                    } else {
                        is_complete = false;
                    }
                }
                for id in ids {
                    self.consider(&id, &lease.id);
                }
            }
            let Some(next) = page.next_start else {
                return Ok(is_complete);
            };
            start = next;
        }
        Ok(false)
    }

    async fn scan_keys(&mut self, prefix: &str) -> Result<(), ApiError> {
        let mut start = String::new();
        for _ in 0..MAX_PAGES {
            let page = self
                .page(prefix, &start, PAGE_ENTRIES, "&keys=true")
                .await?;
            for record in &page.keys {
                start = key_id::of_record(record);
                self.consider(&start, record.lease.as_deref().unwrap_or_default());
            }
            let Some(next) = page.next.and_then(|_| key_id::after(&start)) else {
                return Ok(());
            };
            start = next;
        }
        self.found.is_cut = true;
        Ok(())
    }

    async fn read_queue(&mut self, folder: String) -> Result<(), ApiError> {
        let mut page = self
            .page(&folder, &folder, PAGE_ENTRIES, "&keys=true")
            .await?;
        let bytes: u64 = page.keys.iter().filter_map(|it| it.value_bytes).sum();
        if page.next.is_some() {
            page.keys.clear();
        } else if (1..=MAX_VALUE_BYTES).contains(&bytes) {
            // The limit leaves room for clients that have joined meanwhile.
            let with_values = self
                .page(&folder, &folder, PAGE_ENTRIES.min(page.keys.len() + 10), "")
                .await?;
            if with_values.next.is_none() {
                page = with_values;
            }
        }
        if page.next.is_some() || !page.keys.is_empty() {
            self.found.queues.push(EtcdQueue::of(folder, page.keys));
        }
        Ok(())
    }

    async fn page(
        &mut self,
        prefix: &str,
        start: &str,
        limit: usize,
        options: &str,
    ) -> Result<KeyPage, ApiError> {
        let target = format!(
            "/api/keys?stale&limit={limit}&{}{options}",
            key_id::parameter("start", start)
        );
        let mut page: KeyPage = read_current(&target, key_id::text(prefix)).await?.json()?;
        self.count(page.keys.len());
        // A node takes only text as a prefix, so the page may run past a folder with a binary name.
        let inside = page.keys.partition_point(|it| {
            key_id::bytes(&key_id::of_record(it)).starts_with(&key_id::bytes(prefix))
        });
        if inside < page.keys.len() {
            page.keys.truncate(inside);
            page.next = None;
        }
        Ok(page)
    }
}
