//! Finds the top-level folder that takes the most space, for the status of a node whose memory is full.

use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::api::folders::FolderUsage;
use conclave_state::Key;

use crate::node::Node;

/// A count visits every key, so it is not repeated sooner.
const COUNT_INTERVAL: Duration = Duration::from_secs(30);

/// The result of the latest count.
#[derive(Debug, Default)]
pub(super) struct LargestFolder {
    counted_at: Option<Instant>,
    pub(super) folder: Option<FolderUsage>,
}

impl Node {
    /// Starts a count in the background, unless the latest one is recent.
    pub(super) fn count_folders(&self) {
        let mut largest = self.0.writes.largest_folder.lock();
        if largest
            .counted_at
            .is_some_and(|at| clock::since(at) < COUNT_INTERVAL)
        {
            return;
        }
        largest.counted_at = Some(clock::now());
        let state = self.0.consensus.published().read(|view| view.state.clone());
        let count =
            move || largest_of(state.with_prefix("").map(|(key, it)| (key, it.value.len())));
        let node = self.clone();
        runtime::detach(async move {
            let folder = runtime::blocking(count).await.ok().flatten();
            node.0.writes.largest_folder.lock().folder = folder;
        });
    }
}

/// Takes the keys in order, each with the size of its value.
fn largest_of<'a>(keys: impl Iterator<Item = (&'a Key, usize)>) -> Option<FolderUsage> {
    let (mut current, mut largest) = (("", 0, 0), ("", 0, 0));
    for (key, value_bytes) in keys {
        let Some(folder) = key.top_folder() else {
            continue;
        };
        let (_, keys, bytes) = if folder == current.0 {
            current
        } else {
            (folder, 0, 0)
        };
        current = (folder, keys + 1, bytes + (key.len() + value_bytes) as u64);
        if current.2 > largest.2 {
            largest = current;
        }
    }
    let (prefix, keys, bytes) = largest;
    (keys > 0).then(|| FolderUsage {
        prefix: prefix.to_owned(),
        keys,
        bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn largest(sizes: &[(&str, usize)]) -> Option<(String, u64, u64)> {
        let keys = Vec::from_iter(
            sizes
                .iter()
                .map(|(key, size)| (Key::bound(key.as_bytes()), *size)),
        );
        let folder = largest_of(keys.iter().map(|(key, size)| (key, *size)))?;
        Some((folder.prefix, folder.keys, folder.bytes))
    }

    #[test]
    fn the_folder_with_the_most_bytes_is_the_largest() {
        let nested = [
            ("a/1", 15),
            ("b/1", 10),
            ("b/c/2", 10),
            ("c/1", 1),
            ("top", 99),
        ];
        assert_eq!(largest(&nested), Some(("b/".to_owned(), 2, 28)));
        assert_eq!(
            largest(&[("/a/1", 1), ("/b/1", 2)]),
            Some(("/b/".to_owned(), 1, 6))
        );
        assert_eq!(largest(&[("top", 1)]), None);
    }
}
