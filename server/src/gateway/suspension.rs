//! A suspended node serves no keys, locks or streams. It still reports its status, gives backups and
//! changes its members.

use super::{Gateway, Need};
use crate::node::{Node, ServiceError};

impl Gateway {
    /// Suspends the node, and ends its streams. `reason` is shown to clients.
    pub(crate) fn suspend(&self, node: &Node, reason: String) {
        node.set_suspension(Some(reason));
        self.end_streams();
    }

    pub(crate) fn resume(&self, node: &Node) {
        node.set_suspension(None);
        self.shared.attached.notify_waiters();
    }

    /// Returns why the node is suspended.
    pub(crate) fn suspension(&self) -> Option<String> {
        self.shared.node.load().as_ref()?.suspension()
    }
}

/// Refuses a request for data while the node is suspended.
pub(super) fn check(node: &Node, need: Need<'_>) -> Result<(), ServiceError> {
    match (need, node.suspension()) {
        (Need::Status | Need::Backup | Need::Admin, _) | (_, None) => Ok(()),
        (_, Some(reason)) => Err(ServiceError::Starting(reason)),
    }
}
