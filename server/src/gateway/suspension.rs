//! A suspended node serves no keys, locks or streams. It still reports its status, gives backups and
//! changes its members.

use super::{Gateway, Need};
use crate::node::{Node, ServiceError};

impl Gateway {
    /// Ends the streams of a suspended node, or wakes the streams that wait for it to serve again.
    pub(crate) fn follow_suspension(&self) {
        if self.suspension().is_some() {
            self.end_streams();
        } else {
            self.shared.attached.notify_waiters();
        }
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
