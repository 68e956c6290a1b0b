//! Checks the caller's permission and token. The node and the multi-master store that these checks
//! return stay inside the gateway: APIs use `operations`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_core::node::{Node, ReadOptions, ServiceError};
use conclave_security::security::VerifiedToken;
use conclave_shared::api::access::Permission;
use conclave_shared::{ReadLevel, limits};
use conclave_state::RequestId;

use super::{Caller, Gateway, GatewayError, Need, suspension};
use crate::multi::{Multi, MultiWrite};

impl Gateway {
    /// Returns a clone that carries the caller of one request to a secured node.
    pub(crate) fn with_caller(&self, caller: Caller) -> Self {
        Self {
            shared: self.shared.clone(),
            caller: Some(Arc::new(caller)),
            default_label: self.default_label.clone(),
        }
    }

    pub(crate) fn caller(&self) -> Option<&Caller> {
        self.caller.as_deref()
    }

    pub fn token(&self) -> Option<&VerifiedToken> {
        self.caller()?.token.as_deref()
    }

    /// Returns the name that the caller's request ids and leases belong to.
    pub(super) fn token_name(&self) -> Option<&str> {
        Some(&self.token()?.claims.name)
    }

    /// Returns a request id of the caller, or of `owner`. Another token's id needs `admin`.
    pub(super) fn owned_id(
        &self,
        id: RequestId,
        owner: Option<&str>,
    ) -> Result<RequestId, GatewayError> {
        if owner.is_some() && owner != self.token_name() {
            self.authorize(Need::Admin)?;
        }
        Ok(id.of_caller(owner.or(self.token_name())))
    }

    /// Sets the label for this clone's writes that have neither a token nor a label of their own.
    pub(crate) fn set_default_label(&mut self, label: Arc<str>) {
        self.default_label = Some(label);
    }

    /// Returns the client label for history and events.
    pub(crate) fn client_label(&self, own: Option<Arc<str>>) -> Option<Arc<str>> {
        self.given_label(own).or_else(|| self.default_label.clone())
    }

    /// Returns the label that stays the same when a request is repeated from another address, as a
    /// lock's default owner must. With a token, the label is `TOKEN_NAME` or
    /// `TOKEN_NAME/own`. Without a token, it is `own`, the label that the client sent.
    pub(crate) fn given_label(&self, own: Option<Arc<str>>) -> Option<Arc<str>> {
        let Some(token) = self.token() else {
            return own;
        };
        let name = &token.claims.name;
        let label = own.map_or_else(|| name.clone(), |own| format!("{name}/{own}"));
        Some(label[..label.floor_char_boundary(limits::CLIENT_LABEL_BYTES)].into())
    }

    /// Checks the caller's permission. An open node allows everything.
    pub(crate) fn authorize(&self, need: Need<'_>) -> Result<(), GatewayError> {
        match self.caller() {
            Some(caller) => self
                .authorize_caller(caller, need)
                .inspect_err(|_| self.note_refusal(need)),
            None if !self.shared.is_secured => Ok(()),
            None => Err(GatewayError::NoToken),
        }
    }

    /// Returns whether the caller may learn the names with this prefix. Only for what the status and the
    /// metrics leave out: it does not check that the token is still valid.
    pub(crate) fn may_see_names(&self, prefix: &str) -> bool {
        match (self.token(), self.caller()) {
            (Some(token), _) => token.with_claims(|it| it.allows(Permission::Read(prefix))),
            (None, Some(caller)) => caller.is_open,
            (None, None) => !self.shared.is_secured,
        }
    }

    /// Expiry and revocation are checked again, because the request may have waited a long time
    /// for its body or for the node to start.
    fn authorize_caller(&self, caller: &Caller, need: Need<'_>) -> Result<(), GatewayError> {
        let Some(token) = &caller.token else {
            return caller.is_open.then_some(()).ok_or(GatewayError::NoToken);
        };
        if !caller.is_just_checked.swap(false, Ordering::Relaxed) {
            self.check_still_valid(token)?;
        }
        // Counted before the check, so that no loss of a checked permission goes unnoticed.
        caller.narrowings.get_or_init(|| token.narrowings());
        if let Some(action) = token.with_claims(|claims| need.check(claims))? {
            *caller.audited.lock() = Some(action);
        }
        Ok(())
    }

    /// Replaces what the audit log will say about this request.
    pub(super) fn set_audited(&self, action: Option<String>) {
        if let Some(caller) = self.caller() {
            *caller.audited.lock() = action;
        }
    }

    /// Refuses a token that lacks a permission, so that its request's body need not be read. The
    /// full check follows when the request reaches the node.
    pub(crate) fn refuse_early(&self, need: Need<'_>) -> Result<(), GatewayError> {
        self.token()
            .map_or(Ok(()), |token| {
                token.with_claims(|it| need.check(it)).map(drop)
            })
            .inspect_err(|_| self.note_refusal(need))
    }

    /// Keeps the key of a refused write for the audit log, which cannot see a request's body.
    fn note_refusal(&self, need: Need<'_>) {
        let key = match self.token() {
            Some(token) => token.with_claims(|claims| need.refused_key(Some(claims))),
            None => need.refused_key(None),
        };
        if let (Some(caller), Some(key)) = (self.caller(), key) {
            *caller.refused_key.lock() = Some(key);
        }
    }

    /// Checks for a change of the token that this node has not applied yet. See [`Node::token_facts`].
    async fn confirm_token(&self, node: &Node, need: Need<'_>) -> Result<(), GatewayError> {
        match self.token().filter(|it| !it.is_root()) {
            Some(token) => Self::recheck(token, &node.token_facts(&token.keys).await?, need),
            None => Ok(()),
        }
    }

    /// Returns the node for a request that works without a leader.
    pub(super) fn node(&self, need: Need<'_>) -> Result<Arc<Node>, GatewayError> {
        // Load the node before authorising. Otherwise a node attached between the two steps would
        // be returned without a revocation check.
        let node = self.unchecked_node();
        self.authorize(need)?;
        let node = node?;
        suspension::check(&node, need)?;
        check_not_diverged(&node, need)?;
        Ok(node)
    }

    /// Returns the node for a request that needs a leader but changes nothing.
    pub(super) async fn node_with_leader(&self, need: Need<'_>) -> Result<Arc<Node>, GatewayError> {
        let node = self.node(need)?;
        self.confirm_token(&node, need).await?;
        Ok(node)
    }

    /// Returns the node for a read at any level.
    pub(super) async fn node_for_read(
        &self,
        need: Need<'_>,
        options: &ReadOptions,
    ) -> Result<Arc<Node>, GatewayError> {
        let node = self.node(need)?;
        let is_local = || {
            options.level == ReadLevel::Stale
                && options
                    .max_stale
                    .is_none_or(|bound| node.is_fresh_within(bound))
        };
        if self.caller.is_some() && !is_local() {
            self.confirm_token(&node, need).await?;
        }
        Ok(node)
    }

    /// Returns the node for a stream, and waits at most `limit` for a node that is starting or has
    /// no data yet. Cancel safe.
    pub(super) async fn node_for_stream(
        &self,
        need: Need<'_>,
        limit: Option<Duration>,
    ) -> Result<Arc<Node>, GatewayError> {
        self.authorize(need)?;
        self.note_stream_need(need);
        match limit {
            Some(limit) => drop(tokio::time::timeout(limit, self.data_arrived()).await),
            None => self.data_arrived().await,
        }
        self.node(need)
    }

    /// Returns the node if the caller has permission and the node is neither read-only nor
    /// stopping.
    fn writable_node(&self, need: Need<'_>) -> Result<Arc<Node>, GatewayError> {
        let node = self.unchecked_node();
        self.authorize(need)?;
        self.check_changes()?;
        if self.is_draining() {
            return Err(ServiceError::Draining.into());
        }
        let node = node?;
        suspension::check(&node, need)?;
        Ok(node)
    }

    /// Returns the node for a change that goes through the leader.
    pub(super) async fn node_for_write(&self, need: Need<'_>) -> Result<Arc<Node>, GatewayError> {
        let node = self.writable_node(need)?;
        check_not_diverged(&node, need)?;
        let confirmed = self.confirm_token(&node, need).await;
        confirmed.inspect_err(|_| self.note_refusal(need))?;
        Ok(node)
    }

    /// Returns the multi-master store. The store opens before the node has started, but a revocable
    /// token can access keys only afterwards, because the node holds the revocations.
    pub(super) async fn multi(&self, need: Need<'_>) -> Result<&Multi, GatewayError> {
        self.authorize(need)?;
        if let Some(token) = self.token()
            && !token.is_root()
            && !matches!(need, Need::Status)
        {
            let facts = Box::pin(self.unchecked_node()?.best_token_facts(&token.keys)).await?;
            Self::recheck(token, &facts, need)?;
        }
        if let Some(node) = &*self.shared.node.load() {
            suspension::check(node, need)?;
        }
        let starting = || ServiceError::Starting("the multi-master keys are not open yet".into());
        Ok(self.shared.multi.get().ok_or_else(starting)?)
    }

    /// Returns the multi-master store for a write or a delete.
    pub(super) async fn multi_for_write(&self, write: &MultiWrite) -> Result<&Multi, GatewayError> {
        let node = self.writable_node(Need::Write(&write.key))?;
        if node.is_removed() {
            return Err(ServiceError::Removed.into());
        }
        let multi = self.multi(Need::Write(&write.key)).await?;
        match node.check_memory(multi.missing_bytes()) {
            Err(full) if multi.state().await?.grows_by(write) => Err(full.into()),
            Ok(()) | Err(_) => Ok(multi),
        }
    }
}

/// Refuses a request for replicated data on a diverged node. What its diagnosis and its replacement
/// need stays.
fn check_not_diverged(node: &Node, need: Need<'_>) -> Result<(), ServiceError> {
    match need {
        Need::Status | Need::Backup | Need::Admin => Ok(()),
        _ => node.check_not_diverged(),
    }
}
