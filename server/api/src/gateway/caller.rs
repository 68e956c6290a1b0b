//! The sender of one request to a secured node.

use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use conclave_security::security::VerifiedToken;
use parking_lot::Mutex;

use super::token_check::StreamNeed;

/// What an API has found out about the sender of a request.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) address: IpAddr,
    pub(crate) is_tls: bool,
    /// A token with a valid signature. The gateway checks expiry and revocation.
    pub(crate) token: Option<Arc<VerifiedToken>>,
    /// The request has no credentials, and `-securing` admits it as an open node would.
    pub(crate) is_open: bool,
    /// The action to record in the audit log when the request ends.
    pub(crate) audited: Mutex<Option<String>>,
    /// The key of a write that the gateway has refused, for the audit log.
    pub(crate) refused_key: Mutex<Option<String>>,
    /// True until the first permission check of a read whose token was just checked. Such a request
    /// has not waited for a body or for the node, so the token needs no second check.
    pub(crate) is_just_checked: AtomicBool,
    /// How often the token had lost a permission when the request was first allowed.
    pub(super) narrowings: OnceLock<u64>,
    pub(super) stream_need: Mutex<Option<StreamNeed>>,
}

impl Caller {
    /// Returns a caller without credentials, whom `-securing` admits.
    pub(crate) fn open(address: IpAddr, is_tls: bool) -> Self {
        Self {
            is_open: true,
            ..Self::new(address, is_tls, None)
        }
    }

    pub(crate) fn new(address: IpAddr, is_tls: bool, token: Option<Arc<VerifiedToken>>) -> Self {
        Self {
            address,
            is_tls,
            token,
            is_open: false,
            narrowings: OnceLock::new(),
            stream_need: Mutex::default(),
            audited: Mutex::default(),
            refused_key: Mutex::default(),
            is_just_checked: AtomicBool::new(false),
        }
    }
}
