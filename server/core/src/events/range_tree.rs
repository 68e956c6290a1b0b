//! An interval tree: finds the ranges that contain any of some names.
//!
//! It is a treap ordered by range, in which each node knows the highest end in its subtree.

use std::cmp::Ordering;

use xxhash_rust::xxh3::xxh3_64;

use super::{NameRange, RangeEnd};

/// A set of ranges, each with a unique id.
#[derive(Debug, Default)]
pub(super) struct RangeTree(Option<Box<RangeNode>>);

#[derive(Debug)]
struct RangeNode {
    range: NameRange,
    id: u64,
    highest_end: RangeEnd,
    left: RangeTree,
    right: RangeTree,
}

impl RangeNode {
    fn priority(&self) -> u64 {
        xxh3_64(&self.id.to_le_bytes())
    }

    /// Returns the node as a tree, after its children have changed.
    fn into_tree(mut self: Box<Self>) -> RangeTree {
        let children = self.left.0.iter().chain(&self.right.0);
        let highest = children
            .map(|it| &it.highest_end)
            .fold(&self.range.end, Ord::max);
        self.highest_end = highest.clone();
        RangeTree(Some(self))
    }
}

impl RangeTree {
    pub(super) fn insert(&mut self, range: NameRange, id: u64) {
        let (below, above) = std::mem::take(self).split((&range, id));
        let node = RangeNode {
            highest_end: range.end.clone(),
            range,
            id,
            left: Self(None),
            right: Self(None),
        };
        *self = below.join(Self(Some(Box::new(node)))).join(above);
    }

    pub(super) fn remove(&mut self, range: &NameRange, id: u64) {
        let (below, above) = std::mem::take(self).split((range, id));
        *self = below.join(above);
    }

    /// Calls `found` once for each range that contains any of the sorted `names`.
    pub(super) fn find(&self, names: &[&[u8]], found: &mut impl FnMut(u64)) {
        let Some(node) = &self.0 else { return };
        let names = &names[..names.partition_point(|name| node.highest_end.is_above(name))];
        if names.is_empty() {
            return;
        }
        node.left.find(names, found);
        let names = &names[names.partition_point(|name| node.range.starts_above(name))..];
        if names
            .first()
            .is_some_and(|name| node.range.end.is_above(name))
        {
            found(node.id);
        }
        node.right.find(names, found);
    }

    /// Returns the nodes below and above `at`.
    fn split(self, at: (&NameRange, u64)) -> (Self, Self) {
        let Some(mut node) = self.0 else {
            return (Self(None), Self(None));
        };
        match (&node.range, node.id).cmp(&at) {
            Ordering::Equal => (node.left, node.right),
            Ordering::Less => {
                let (below, above) = node.right.split(at);
                node.right = below;
                (node.into_tree(), above)
            }
            Ordering::Greater => {
                let (below, above) = node.left.split(at);
                node.left = above;
                (below, node.into_tree())
            }
        }
    }

    fn join(self, above: Self) -> Self {
        match (self.0, above.0) {
            (None, only) | (only, None) => Self(only),
            (Some(mut low), Some(high)) if low.priority() > high.priority() => {
                low.right = low.right.join(Self(Some(high)));
                low.into_tree()
            }
            (low, Some(mut high)) => {
                high.left = Self(low).join(high.left);
                high.into_tree()
            }
        }
    }
}
