//! Says who has access: the records, and what each member has seen or is configured to admit.

use std::collections::BTreeMap;

use conclave_base::runtime::clock;
use conclave_core::node::{Node, ReadOptions};
use conclave_security::security::{
    AllowedName, TokenRecord, record_key, revocation_keys, token_records,
};
use conclave_shared::ReadLevel;
use conclave_shared::api::access::Permission;
use conclave_shared::api::login::LoginRule;
use conclave_shared::api::tokens::{
    ListedCertificate, NodeRules, OwnAccess, RecordedToken, SeenToken, TokenKind, TokenList,
    TokenState,
};
use conclave_state::State;
use serde::{Deserialize, Serialize};

use super::token_uses::{LastUse, UsedToken};
use super::{Gateway, GatewayError, GatewayInner, Need};

/// Whom a node's flags admit without a token.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct AdmittedByFlags {
    certificates: BTreeMap<String, Vec<Permission>>,
    is_open: bool,
}

/// What one member contributes to the list.
#[derive(Debug, Serialize, Deserialize)]
struct AccessReport {
    uses: Vec<(UsedToken, LastUse)>,
    has_dropped_uses: bool,
    flags: AdmittedByFlags,
    rules: Vec<LoginRule>,
}

impl GatewayInner {
    /// Returns this node's [`AccessReport`] as JSON.
    pub(super) fn access_report(&self) -> Vec<u8> {
        let (uses, has_dropped_uses) = self.token_uses.all();
        let report = AccessReport {
            uses,
            has_dropped_uses,
            flags: self.admitted.get().cloned().unwrap_or_default(),
            rules: self.login.get().map(|it| it.rules()).unwrap_or_default(),
        };
        serde_json::to_vec(&report).expect("a report has only texts, numbers and flags")
    }
}

impl Gateway {
    /// Sets the names of `-etcd-client-allow`, and whether clients need no credentials. Later calls
    /// are ignored.
    pub fn set_admitted(&self, names: &[AllowedName], is_open: bool) {
        let mut certificates = BTreeMap::<_, Vec<_>>::new();
        for AllowedName { name, allow } in names.iter().cloned() {
            certificates.entry(name).or_default().extend(allow);
        }
        drop(self.shared.admitted.set(AdmittedByFlags {
            certificates,
            is_open,
        }));
    }

    /// Returns the caller's present access.
    pub(crate) fn own_access(&self) -> Result<OwnAccess, GatewayError> {
        self.authorize(Need::Status)?;
        let Some(token) = self.token() else {
            return Ok(OwnAccess {
                name: None,
                kind: TokenKind::Open,
                allow: vec![Permission::Admin],
                expires_ms: None,
            });
        };
        Ok(token.with_claims(|claims| OwnAccess {
            name: Some(claims.name.clone()),
            kind: token.kind,
            allow: claims.allow.clone(),
            expires_ms: claims.expires.map(millis),
        }))
    }

    pub(crate) async fn token_list(&self) -> Result<TokenList, GatewayError> {
        let node = self.node_with_leader(Need::Admin).await?;
        // The list is only read, so it stays out of the audit log.
        self.set_audited(None);
        node.check_not_diverged()?;
        let view = node.view(&ReadOptions::level(ReadLevel::Default)).await?;
        Ok(list_of(&node, &view.value.state).await)
    }
}

/// Asks all members, and joins their reports with the records of `state`.
pub(super) async fn list_of(node: &Node, state: &State) -> TokenList {
    let mut list = TokenList::default();
    let mut uses = BTreeMap::<UsedToken, LastUse>::new();
    let mut certificates = BTreeMap::<_, Vec<String>>::new();
    for (member, json) in node.access_reports().await {
        let report = json.and_then(|it| serde_json::from_slice::<AccessReport>(&it).ok());
        let Some(report) = report else {
            list.unreachable.push(member);
            continue;
        };
        for (token, last) in report.uses {
            uses.entry(token).or_insert(last).merge(last);
        }
        for certificate in report.flags.certificates {
            let nodes = certificates.entry(certificate).or_default();
            nodes.push(member.clone());
        }
        add_rules(&mut list.login_rules, &member, report.rules);
        if report.has_dropped_uses {
            list.incomplete_members.push(member.clone());
        }
        if report.flags.is_open {
            list.open_members.push(member);
        }
    }

    let mut take_use = |name: &str, kind, id: Option<&str>, allow: &[Permission]| {
        let token = UsedToken {
            name: name.to_owned(),
            kind,
            id: id.map(str::to_owned),
            allow: allow.to_vec(),
        };
        uses.remove(&token).map(|it| millis(it.used))
    };
    for (name, record) in token_records(state) {
        list.recorded.push(RecordedToken {
            last_used_ms: take_use(&name, TokenKind::Recorded, Some(&record.id), &[]),
            state: state_of(
                state,
                &name,
                record.expires,
                record.suspended.then_some(TokenState::Suspended),
            ),
            expires_ms: record.expires.map(millis),
            name,
            id: record.id,
            allow: record.allow,
            created_by: record.created_by,
            created_ms: record.created_ms,
        });
    }
    for ((name, allow), nodes) in certificates {
        list.certificates.push(ListedCertificate {
            last_used_ms: take_use(&name, TokenKind::Certificate, None, &allow),
            state: state_of(state, &name, None, None),
            name,
            allow,
            nodes,
        });
    }
    let unrecorded = uses.into_iter().filter(|(token, _)| token.id.is_none());
    list.seen = Vec::from_iter(unrecorded.map(|(token, last)| seen(state, token, last)));
    list
}

pub(super) fn is_revoked(state: &State, name: &str) -> bool {
    let keys = revocation_keys(name);
    keys.iter().any(|key| state.get(key).is_some())
}

fn seen(state: &State, token: UsedToken, last: LastUse) -> SeenToken {
    let record = state.get(&record_key(&token.name));
    let is_superseded =
        token.kind == TokenKind::Offline && record.is_some_and(|it| TokenRecord::of(it).is_some());
    let superseded = is_superseded.then_some(TokenState::Superseded);
    SeenToken {
        state: state_of(state, &token.name, last.expires, superseded),
        name: token.name,
        kind: token.kind,
        allow: token.allow,
        expires_ms: last.expires.map(millis),
        last_used_ms: millis(last.used),
    }
}

/// `by_record` is the state that the name's record forces on the token, if any.
fn state_of(
    state: &State,
    name: &str,
    expires: Option<u64>,
    by_record: Option<TokenState>,
) -> TokenState {
    if is_revoked(state, name) {
        TokenState::Revoked
    } else if expires.is_some_and(|it| millis(it) <= clock::wall_ms()) {
        TokenState::Expired
    } else {
        by_record.unwrap_or(TokenState::Active)
    }
}

fn add_rules(sets: &mut Vec<NodeRules>, member: &str, rules: Vec<LoginRule>) {
    match sets.iter_mut().find(|it| it.rules == rules) {
        Some(set) => set.nodes.push(member.to_owned()),
        None if rules.is_empty() => {}
        None => sets.push(NodeRules {
            nodes: vec![member.to_owned()],
            rules,
        }),
    }
}

const fn millis(seconds: u64) -> u64 {
    seconds.saturating_mul(1_000)
}
