//! Creates, changes, revokes and deletes tokens. No other write may change a record.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_core::node::{Node, ReadOptions, ServiceError, WriteRequest};
use conclave_security::security::{
    TokenKey, TokenRecord, VerifiedToken, check_limits, chosen_name, client_name, record_key,
    revocation_key, revocation_keys,
};
use conclave_shared::ReadLevel;
use conclave_shared::api::access::{
    ADMIN_KEYS, Permission, RECORD_KEYS, REVOCATION_KEYS, RecordedClaims, SecurityMode, TokenClaims,
};
use conclave_shared::api::tokens::{CreateToken, TokenChanged, TokenKind, TokenList, TokenState};
use conclave_state::{
    Deletion, Effect, Key, KeyCondition, Lifetime, Op, Outcome, Put, Span, State, TxnCommand,
    TxnCondition, TxnOp,
};

use super::token_list::{is_revoked, list_of};
use super::{Gateway, GatewayError, Need};

/// The most recorded tokens of a cluster.
const MAX_RECORDS: usize = 10_000;
/// How long a change waits for all members to apply it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Why a token was not changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenFailure {
    #[error("{0}")]
    NameTaken(String),
    #[error("no token `{0}` is recorded; an offline token cannot be changed, only revoked")]
    NotFound(String),
    #[error(transparent)]
    Gateway(#[from] GatewayError),
}

impl From<ServiceError> for TokenFailure {
    fn from(error: ServiceError) -> Self {
        Self::Gateway(error.into())
    }
}

/// A change that the caller may make, and the state on which it is decided.
struct TokenChange<'a> {
    gateway: &'a Gateway,
    node: Arc<Node>,
    name: &'a str,
    token: &'a VerifiedToken,
    caller: TokenClaims,
    state: State,
}

impl Gateway {
    /// Refuses a write that names a record; the leader refuses the deletes of ranges. Also keeps a
    /// log-in, or a recorded token that expires, from bringing back a revoked token that outlives it.
    pub(super) fn check_token_keys_kept(&self, op: &Op) -> Result<(), GatewayError> {
        let changes = |prefix: &str| {
            let mut keys = op.effects().filter_map(changed_key);
            keys.any(|key| key.starts_with(prefix.as_bytes()))
        };
        if !self.shared.is_secured || !changes(ADMIN_KEYS) {
            return Ok(());
        }
        if changes(RECORD_KEYS) {
            return Err(GatewayError::Service(ServiceError::InvalidArgument(
                format!(
                    "nothing was written: the keys below `{RECORD_KEYS}` are the records of tokens, \
                 which only conclave token and /api/tokens change; leave them out"
                ),
            )));
        }
        let is_temporary = self.token().is_some_and(|token| {
            matches!(token.kind, TokenKind::Login | TokenKind::Recorded)
                && token.with_claims(|it| it.expires.is_some())
        });
        let only_revokes = matches!(op, Op::Put { put, .. } if put.lifetime == Lifetime::Forever);
        if is_temporary && changes(REVOCATION_KEYS) && !only_revokes {
            return Err(GatewayError::Forbidden(format!(
                "a token that expires can add a key below `{REVOCATION_KEYS}` only by a plain put, \
                 and cannot end a revocation; use the secret"
            )));
        }
        // Such a write could be admitted just before the caller's revocation, and applied after it.
        let own = self.token().map_or(&[][..], |it| &it.keys.revocations);
        let is_own = |key: &[u8]| own.iter().any(|it| it.as_bytes() == key);
        if !only_revokes && op.effects().filter_map(changed_key).any(is_own) {
            let text = "a token cannot end its own revocation; use the secret";
            return Err(GatewayError::Forbidden(text.to_owned()));
        }
        Ok(())
    }

    /// Records a token, and signs it with `key`. An open node has no key.
    pub(crate) async fn create_token(
        &self,
        request: &CreateToken,
        key: Option<&TokenKey>,
    ) -> Result<TokenChanged, TokenFailure> {
        let name = request.name.as_str();
        let change = self.begin_token_change("create", name).await?;
        let key = key.ok_or_else(needs_secured_node)?;
        chosen_name(name).map_err(invalid)?;
        let record = change.new_record(request)?;
        let node = &change.node;
        let (list, secured) =
            tokio::join!(list_of(node, &change.state), check_no_open_member(node));
        secured?;
        check_name_free(&list, request)?;

        let verb = if request.replace { "replace" } else { "create" };
        self.set_audited(Some(described(verb, name, &record.allow)));
        let mut changed = change.store(&record).await?;
        let claims = RecordedClaims {
            name: name.to_owned(),
            id: record.id,
        };
        changed.token = Some(key.sign_recorded(&claims).expose().to_owned());
        Ok(changed)
    }

    pub(crate) async fn set_token(
        &self,
        name: &str,
        allow: Vec<Permission>,
    ) -> Result<TokenChanged, TokenFailure> {
        let change = self.begin_token_change("change", name).await?;
        let mut record = change.record().ok_or_else(|| change.not_found())?;
        change.check_not_revoked()?;
        check_permissions(name, &allow)?;
        if !covers(&record.allow, &allow) {
            change.check_not_outlived(record.expires)?;
        }
        record.narrowings += u64::from(!covers(&allow, &record.allow));
        record.allow = allow;
        self.set_audited(Some(described("change", name, &record.allow)));
        change.store(&record).await
    }

    /// Ends all tokens and client certificates of a name.
    pub(crate) async fn revoke_token(&self, name: &str) -> Result<TokenChanged, TokenFailure> {
        let change = self.begin_token_change("revoke", name).await?;
        change.write(&[], revocation(name)?).await
    }

    /// Removes a record. The revocation keeps the offline tokens of the name refused.
    pub(crate) async fn delete_token(&self, name: &str) -> Result<TokenChanged, TokenFailure> {
        let change = self.begin_token_change("delete", name).await?;
        let key = key_of(&record_key(name))?;
        if change.state.get(&key).is_none() {
            return Err(change.not_found());
        }
        let mut operations = revocation(name)?;
        operations.push(TxnOp::Delete {
            key,
            return_previous: false,
        });
        change.write(&[], operations).await
    }

    async fn begin_token_change<'a>(
        &'a self,
        verb: &str,
        name: &'a str,
    ) -> Result<TokenChange<'a>, TokenFailure> {
        let node = self.node_for_write(Need::Admin).await?;
        let Some(token) = self.token() else {
            // What `-securing` admits without credentials must not outlast it.
            return Err(match self.shared.is_secured {
                true => GatewayError::NoToken.into(),
                false => needs_secured_node(),
            });
        };
        client_name(name).map_err(invalid)?;
        self.set_audited(Some(format!("{verb} the token {name:?}")));
        node.check_not_diverged()?;
        let view = node.view(&ReadOptions::level(ReadLevel::Default)).await?;
        // The node has caught up now, and may have learned that the caller was just demoted.
        Self::recheck(token, &node.local_token_facts(&token.keys), Need::Admin)?;
        Ok(TokenChange {
            gateway: self,
            token,
            name,
            caller: token.with_claims(TokenClaims::clone),
            state: view.value.state.clone(),
            node,
        })
    }
}

impl TokenChange<'_> {
    fn record(&self) -> Option<TokenRecord> {
        TokenRecord::of(self.state.get(&record_key(self.name))?)
    }

    fn not_found(&self) -> TokenFailure {
        TokenFailure::NotFound(self.name.to_owned())
    }

    fn new_record(&self, request: &CreateToken) -> Result<TokenRecord, TokenFailure> {
        let (name, old, now_ms) = (self.name, self.record(), clock::wall_ms());
        self.check_not_revoked()?;
        if old.is_some() && !request.replace {
            return Err(TokenFailure::NameTaken(format!(
                "the token `{name}` is recorded; change it with conclave token set, or end it and \
                 get a new one with --replace"
            )));
        }
        if old.is_none() && self.state.with_prefix(RECORD_KEYS).count() >= MAX_RECORDS {
            return Err(invalid(format!(
                "the cluster has {MAX_RECORDS} recorded tokens, which is the limit; delete some"
            )));
        }
        let allow = match &old {
            Some(old) if request.allow.is_empty() => old.allow.clone(),
            _ => request.allow.clone(),
        };
        check_permissions(name, &allow)?;
        let expires = match request.ttl_ms {
            Some(0) => return Err(invalid("the lifetime of a token must be above 0")),
            Some(ttl_ms) => Some(now_ms.saturating_add(ttl_ms).div_ceil(1_000)),
            None => old.and_then(|it| it.expires),
        };
        if expires.is_some_and(|it| it <= now_ms / 1_000) {
            return Err(invalid(format!(
                "the token `{name}` has expired; give its replacement a lifetime with --ttl"
            )));
        }
        self.check_not_outlived(expires)?;
        Ok(TokenRecord {
            id: format!("{:032x}", rand::random::<u128>()),
            allow,
            expires,
            created_by: self.caller.name.clone(),
            created_ms: now_ms,
            narrowings: 0,
            suspended: false,
        })
    }

    fn check_not_revoked(&self) -> Result<(), TokenFailure> {
        match is_revoked(&self.state, self.name) {
            true => Err(TokenFailure::NameTaken(format!(
                "the name `{}` is revoked; choose another name",
                self.name
            ))),
            false => Ok(()),
        }
    }

    /// Keeps access that expires from turning into access that lasts longer.
    fn check_not_outlived(&self, expires: Option<u64>) -> Result<(), GatewayError> {
        match self.caller.expires {
            Some(own) if expires.is_none_or(|it| it > own) => {
                let left = own.saturating_sub(clock::wall_ms() / 1_000);
                Err(GatewayError::Forbidden(format!(
                    "token {} expires in {left} s, and cannot create, replace or widen a token \
                     that outlives it; give a shorter --ttl, or use the secret",
                    self.caller.name
                )))
            }
            _ => Ok(()),
        }
    }

    /// Writes the record, unless it has changed or its name was revoked since [`Self::state`].
    async fn store(&self, record: &TokenRecord) -> Result<TokenChanged, TokenFailure> {
        let key = record_key(self.name);
        let then = vec![put(key_of(&key)?, record.to_json())];
        self.write(&[key, revocation_key(self.name)], then).await
    }

    /// Returns the condition that a key is as in [`Self::state`].
    fn unchanged(&self, key: &str) -> Result<TxnCondition, TokenFailure> {
        let mod_revision = self.state.get(key).map(|it| it.mod_revision);
        let condition = KeyCondition {
            exists: Some(mod_revision.is_some()),
            mod_revision,
            value: None,
        };
        let key = key_of(key)?;
        Ok(TxnCondition::Key { key, condition })
    }

    /// Applies `then`, unless one of the keys `read` or the caller's own access has changed.
    async fn write(&self, read: &[String], then: Vec<TxnOp>) -> Result<TokenChanged, TokenFailure> {
        let own = &self.token.keys;
        let keys = read.iter().chain(&own.revocations).chain(&own.record);
        let conditions = keys
            .map(|key| self.unchanged(key))
            .collect::<Result<_, _>>()?;
        let op = Op::Transaction(TxnCommand {
            conditions,
            then,
            or_else: Some(Vec::new()),
        });
        let request = WriteRequest {
            caller: Some(self.caller.name.as_str().into()),
            client: self.gateway.client_label(None),
            ..WriteRequest::applied_here(op, None)
        };
        match self.node.write_if(request, None).await?.value {
            Outcome::Transaction {
                succeeded: true,
                revision,
                ..
            } => Ok(TokenChanged {
                name: self.name.to_owned(),
                token: None,
                members_behind: wait_for_members(&self.node, revision).await,
            }),
            Outcome::Transaction { .. } => Err(TokenFailure::NameTaken(format!(
                "another request has just changed `{}` or your own token; nothing was written",
                self.name
            ))),
            other => Err(ServiceError::Internal(format!("unexpected outcome {other:?}")).into()),
        }
    }
}

/// Waits for all members to apply `revision`, and returns the names of those that have not.
async fn wait_for_members(node: &Node, revision: u64) -> Vec<String> {
    let began = clock::now();
    loop {
        let mut members = node.cluster().await.members;
        members.retain(|it| it.status.as_ref().is_none_or(|it| it.revision < revision));
        if members.is_empty() || clock::since(began) >= APPLY_TIMEOUT {
            return members.into_iter().map(|it| it.address.node).collect();
        }
        tokio::time::sleep(APPLY_POLL_INTERVAL).await;
    }
}

/// Anybody could rewrite a record through a member that has no secret yet.
async fn check_no_open_member(node: &Node) -> Result<(), TokenFailure> {
    let mut statuses = node.cluster().await.members.into_iter();
    let open = statuses.find(|member| {
        let status = member.status.as_ref();
        status.is_some_and(|it| it.security == SecurityMode::Open)
    });
    open.map_or(Ok(()), |member| {
        Err(invalid(format!(
            "the member `{}` is still open, and would let anybody change a record; start it with \
             -secret first",
            member.address.node
        )))
    })
}

/// Refuses a name that belongs to a listed certificate, or to an offline token that would end unasked.
fn check_name_free(list: &TokenList, request: &CreateToken) -> Result<(), TokenFailure> {
    let name = &request.name;
    if let Some(certificate) = list.certificates.iter().find(|it| it.name == *name) {
        return Err(TokenFailure::NameTaken(format!(
            "`{name}` is in -etcd-client-allow of {}; choose another name",
            certificate.nodes.join(", ")
        )));
    }
    let mut offline = list.seen.iter().filter(|it| it.kind == TokenKind::Offline);
    if !request.replace && offline.any(|it| it.name == *name && it.state == TokenState::Active) {
        return Err(TokenFailure::NameTaken(format!(
            "an offline token `{name}` is in use, and a record would end it; add --replace if you \
             want that"
        )));
    }
    Ok(())
}

fn check_permissions(name: &str, allow: &[Permission]) -> Result<(), TokenFailure> {
    if allow.is_empty() {
        return Err(invalid("a token needs at least one permission"));
    }
    let claims = TokenClaims {
        name: name.to_owned(),
        allow: allow.to_vec(),
        expires: None,
    };
    check_limits(&claims).map_err(invalid)
}

fn covers(own: &[Permission], others: &[Permission]) -> bool {
    let is_covered = |other| own.iter().any(|it| it.covers(other));
    others.iter().all(is_covered)
}

/// Returns the key that an effect puts, or deletes by name.
fn changed_key(effect: Effect<'_>) -> Option<&[u8]> {
    match effect {
        Effect::Put { key, .. } | Effect::Delete(Deletion::Key(key)) => Some(key.as_bytes()),
        Effect::Delete(Deletion::Span(Span::Key(key))) => Some(key),
        _ => None,
    }
}

fn revocation(name: &str) -> Result<Vec<TxnOp>, TokenFailure> {
    if name == "root" {
        return Err(invalid("the name root is reserved for nodes and tools"));
    }
    let value = serde_json::json!({"revoked_ms": clock::wall_ms()}).to_string();
    let revoke = |key: &String| Ok(put(key_of(key)?, value.clone().into_bytes()));
    revocation_keys(name).iter().map(revoke).collect()
}

fn put(key: Key, json: Vec<u8>) -> TxnOp {
    TxnOp::Put {
        put: Put {
            key,
            value: json.into(),
            content_type: "application/json".into(),
            lifetime: Lifetime::Forever,
        },
        return_previous: false,
    }
}

fn described(verb: &str, name: &str, allow: &[Permission]) -> String {
    let allow = Vec::from_iter(allow.iter().map(ToString::to_string));
    format!("{verb} the token {name:?} with {allow:?}")
}

fn key_of(text: &str) -> Result<Key, TokenFailure> {
    Key::try_from(text).map_err(|error| invalid(error.to_string()))
}

fn needs_secured_node() -> TokenFailure {
    invalid("this node is open, so it has no tokens; start the cluster with -secret")
}

fn invalid(text: impl Into<String>) -> TokenFailure {
    ServiceError::InvalidArgument(text.into()).into()
}
