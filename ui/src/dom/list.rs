//! Keyed lists, whose rows keep their elements when the list changes.

use std::{cell::RefCell, collections::HashMap, rc::Rc};

use leptos::prelude::{GetUntracked, Owner, RwSignal, Set, untrack};
use web_sys::Node;

use super::{El, View, effect, insert_before, placeholder};

/// Renders a keyed list. A row keeps its element while its key exists, and its signal tracks the
/// item. Items with a duplicate key are skipped.
pub(crate) fn each<T>(
    items: impl Fn() -> Vec<T> + 'static,
    key: impl Fn(&T) -> String + 'static,
    row: impl Fn(RwSignal<T>) -> El + 'static,
) -> View
where
    T: Clone + PartialEq + Send + Sync + 'static,
{
    // Only this part is monomorphized per item type.
    let now: Rc<RefCell<Vec<T>>> = Rc::default();
    let listed = Rc::clone(&now);
    let keys = move || {
        let items = items();
        let keys = items.iter().map(&key).collect();
        listed.replace(items);
        keys
    };
    let make = move |index: usize| {
        let signal = RwSignal::new(now.borrow()[index].clone());
        let now = Rc::clone(&now);
        let update: Update = Box::new(move |index| {
            let items = now.borrow();
            if signal.try_get_untracked().as_ref() != Some(&items[index]) {
                let item = items[index].clone();
                drop(items);
                signal.set(item);
            }
        });
        (row(signal), update)
    };
    rows(Box::new(keys), Box::new(make))
}

/// Updates a row with the item at this index.
type Update = Box<dyn Fn(usize)>;
/// Creates the row for the item at this index.
type RowFactory = Box<dyn Fn(usize) -> (El, Update)>;

struct ListRow {
    node: Node,
    owner: Owner,
    update: Update,
}

impl ListRow {
    fn end(self) {
        self.owner.cleanup();
        if let Some(parent) = self.node.parent_node() {
            // Cannot fail: the node is a child of `parent`.
            drop(parent.remove_child(&self.node));
        }
    }
}

fn rows(keys: Box<dyn Fn() -> Vec<String>>, make: RowFactory) -> View {
    let (all, begin, end) = placeholder();
    let parent = Owner::current().unwrap_or_default();
    let rows: RefCell<HashMap<String, ListRow>> = RefCell::default();
    effect(move || {
        let keys = keys();
        let mut old = rows.take();
        let mut kept = HashMap::with_capacity(keys.len());
        let mut order = Vec::with_capacity(keys.len());
        for (index, key) in keys.into_iter().enumerate() {
            if kept.contains_key(&key) {
                continue;
            }
            let row = if let Some(row) = old.remove(&key) {
                untrack(|| (row.update)(index));
                row
            } else {
                let owner = parent.child();
                let (element, update) = owner.with(|| untrack(|| make(index)));
                let node = element.element().into();
                ListRow {
                    node,
                    owner,
                    update,
                }
            };
            order.push(row.node.clone());
            kept.insert(key, row);
        }
        for row in old.into_values() {
            row.end();
        }
        arrange(&order, &begin, &end);
        rows.replace(kept);
    });
    View(all)
}

/// Reorders the nodes in one pass, moving only those that are out of position.
fn arrange(order: &[Node], begin: &Node, end: &Node) {
    let mut at = begin.next_sibling();
    for node in order {
        if at.as_ref() == Some(node) {
            at = node.next_sibling();
        } else {
            insert_before(node, at.as_ref().unwrap_or(end));
        }
    }
}
