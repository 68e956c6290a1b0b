//! Reads what each node has measured for itself from one node, also behind a load balancer.

use std::cell::RefCell;

use leptos::prelude::GetUntracked;
use serde::de::DeserializeOwned;

use super::{Live, http::FetchRequest};
use crate::model::failure::ApiError;

/// After this many responses of other nodes, the chosen node counts as gone from the balancer.
const MAX_ATTEMPTS: usize = 50;

thread_local! {
    /// The node whose metrics and outages this tab shows.
    static CHOSEN: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// A load balancer passes a request to any node, so the request is repeated until the same node as
/// before responds; at first, the node of the event stream. `node_of` names a response's node.
pub(super) async fn read<T: DeserializeOwned>(
    live: Live,
    target: &str,
    node_of: fn(&T) -> &str,
) -> Result<T, ApiError> {
    let mut attempts = 0;
    loop {
        let response = FetchRequest::get(target).json().await;
        let response = response.inspect_err(|_| forget_unreachable(live))?;
        let node = node_of(&response);
        let wanted = CHOSEN.with_borrow(Clone::clone);
        let wanted = wanted.or_else(|| Some(live.status.get_untracked()?.node.clone()));
        attempts += 1;
        if attempts == MAX_ATTEMPTS || wanted.is_none_or(|wanted| wanted == node) {
            CHOSEN.set(Some(node.to_owned()));
            return Ok(response);
        }
    }
}

/// A balancer may keep passing requests to a dead or frozen node. Every read would then fail at
/// that node's turn, long before its last attempt.
fn forget_unreachable(live: Live) {
    let Some(cluster) = live.cluster.get_untracked() else {
        return;
    };
    CHOSEN.with_borrow_mut(|chosen| {
        let mut reachable = cluster.members.iter().filter(|it| it.status.is_some());
        chosen.take_if(|node| !reachable.any(|it| it.address.node == *node));
    });
}
