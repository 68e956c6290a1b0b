//! A suspended node serves no keys, locks or streams. It still reports its status, gives backups and
//! changes its members.
//!
//! A new founder learns only after a moment whether it is suspended. Its requests are held until then.

use std::sync::atomic::{AtomicBool, Ordering};

use conclave_core::node::{Node, ServiceError};
use tokio::sync::Notify;

use super::{Gateway, Need};

/// Whether requests wait for a starting node, instead of failing with `starting`.
#[derive(Debug, Default)]
pub(super) struct RequestHold {
    is_on: AtomicBool,
    ended: Notify,
}

impl Gateway {
    /// Holds requests until a node is attached.
    pub fn hold_requests(&self) {
        self.shared.hold.is_on.store(true, Ordering::SeqCst);
    }

    pub fn release_requests(&self) {
        self.shared.hold.is_on.store(false, Ordering::SeqCst);
        self.shared.hold.ended.notify_waiters();
    }

    pub(crate) fn holds_requests(&self) -> bool {
        self.shared.hold.is_on.load(Ordering::SeqCst)
    }

    /// Waits while requests are held. The caller limits the wait. Cancel safe.
    pub(crate) async fn requests_released(&self) {
        let ended = self.shared.hold.ended.notified();
        if self.holds_requests() {
            ended.await;
        }
    }

    /// Ends the streams of a suspended node, or wakes the streams that wait for it to serve again.
    pub fn follow_suspension(&self) {
        if self.suspension().is_some() {
            self.end_streams();
        } else {
            self.shared.attached.notify_waiters();
        }
    }

    /// Returns why the node is suspended.
    pub fn suspension(&self) -> Option<String> {
        self.shared.node.load().as_ref()?.suspension()
    }
}

/// Refuses a request for data while the node is suspended.
pub(super) fn check(node: &Node, need: Need<'_>) -> Result<(), ServiceError> {
    match (need, node.suspension()) {
        (Need::Status | Need::Backup | Need::Admin, _) | (_, None) => Ok(()),
        (_, Some(reason)) => Err(ServiceError::Starting(reason.into())),
    }
}
