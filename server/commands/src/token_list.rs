//! The output of `conclave token list`: who has access, and what the list cannot know.
//!
//! The names are always whole, because `conclave token revoke` needs them so.

use clap::Args;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::date;
use conclave_shared::api::access::Permission;
use conclave_shared::api::login::LoginRule;
use conclave_shared::api::tokens::{TokenKind, TokenList, TokenState};

use super::terminal::{Table, print_line};
use crate::tool::{Report, ToolError};

pub const HELP: &str = "\
Kinds: recorded; offline and login, once a member has seen them in use; certificate, for a name in
-etcd-client-allow; rule, for a rule of -login. Members count uses since their start.
Standard error names the members that are missing from the list.

Examples:
  conclave token list
  conclave token list --can write:prod/

Exit codes: 0 done, 64 invalid command line, 66 no such file, 69 no node or no leader, 77 refused.";

const HEADINGS: [&str; 7] = [
    "NAME",
    "KIND",
    "STATE",
    "EXPIRES",
    "LAST USE",
    "PERMISSIONS",
    "SOURCE",
];

#[derive(Debug, Args)]
#[group(skip)]
pub struct TokenListFlags {
    /// List only those who may do this now, or a part of it, such as write:prod/.
    #[arg(long, value_name = "PERMISSION")]
    pub can: Option<Permission>,
    /// Print the API's JSON.
    #[arg(long)]
    json: bool,
}

/// Prints the list, and returns the notes for standard error.
pub fn print(mut list: TokenList, flags: &TokenListFlags) -> Result<Report, ToolError> {
    if let Some(wanted) = &flags.can {
        keep_those_who_can(&mut list, wanted);
    }
    if flags.json {
        print_line(&serde_json::json!(list).to_string())?;
    } else {
        Table::new(HEADINGS).print(rows(&list))?;
    }
    Ok(Report {
        is_aside: true,
        ..Report::new(notes(&list).join("\n"))
    })
}

fn keep_those_who_can(list: &mut TokenList, wanted: &Permission) {
    let can = |state: TokenState, allow: &[Permission]| {
        state == TokenState::Active && allow.iter().any(|it| it.allows_part_of(wanted))
    };
    list.recorded.retain(|it| can(it.state, &it.allow));
    list.seen.retain(|it| can(it.state, &it.allow));
    list.certificates.retain(|it| can(it.state, &it.allow));
    for of_nodes in &mut list.login_rules {
        of_nodes.rules.retain(|rule| rule_may_allow(rule, wanted));
    }
}

/// A permission of a newer version counts, so that the list never hides a rule.
fn rule_may_allow(rule: &LoginRule, wanted: &Permission) -> bool {
    let mut permissions = rule
        .allow
        .iter()
        .map(|text| text.parse::<Permission>().ok());
    permissions.any(|known| known.is_none_or(|it| it.allows_part_of(wanted)))
}

fn rows(list: &TokenList) -> Vec<[String; 7]> {
    let last_use = |ms: Option<u64>| ms.map_or("-".to_owned(), date);
    let mut rows = Vec::new();
    for token in &list.recorded {
        rows.push([
            token.name.clone(),
            kind_text(TokenKind::Recorded).to_owned(),
            state_text(token.state).to_owned(),
            expiry_text(token.expires_ms),
            last_use(token.last_used_ms),
            permissions_text(&token.allow),
            format!("by {} at {}", token.created_by, date(token.created_ms)),
        ]);
    }
    for token in &list.seen {
        rows.push([
            token.name.clone(),
            kind_text(token.kind).to_owned(),
            state_text(token.state).to_owned(),
            expiry_text(token.expires_ms),
            date(token.last_used_ms),
            permissions_text(&token.allow),
            "seen in use".to_owned(),
        ]);
    }
    for certificate in &list.certificates {
        rows.push([
            certificate.name.clone(),
            kind_text(TokenKind::Certificate).to_owned(),
            state_text(certificate.state).to_owned(),
            "-".to_owned(),
            last_use(certificate.last_used_ms),
            permissions_text(&certificate.allow),
            format!("-etcd-client-allow of {}", certificate.nodes.join(", ")),
        ]);
    }
    for of_nodes in &list.login_rules {
        let rules = of_nodes.rules.iter();
        rows.extend(rules.map(|rule| rule_row(rule, &of_nodes.nodes)));
    }
    rows
}

fn rule_row(rule: &LoginRule, nodes: &[String]) -> [String; 7] {
    let claims = rule.when.iter();
    let when = Vec::from_iter(claims.map(|(claim, value)| format!("{claim} = {value:?}")));
    let (provider, when, nodes) = (&rule.provider, when.join(" and "), nodes.join(", "));
    [
        rule.name.clone(),
        "rule".to_owned(),
        state_text(TokenState::Active).to_owned(),
        "-".to_owned(),
        "-".to_owned(),
        rule.allow.join(" "),
        format!("{provider}, when {when}; -login of {nodes}"),
    ]
}

/// Returns the reasons for which somebody may have access without a row.
fn notes(list: &TokenList) -> Vec<String> {
    let mut notes = Vec::new();
    for (members, gap) in [
        (
            &list.open_members,
            "these members also serve clients without a token",
        ),
        (
            &list.unreachable,
            "the list lacks the uses, certificates and rules of these unreachable members",
        ),
        (
            &list.incomplete_members,
            "these members have seen too many tokens, and have dropped the oldest uses",
        ),
    ] {
        if !members.is_empty() {
            notes.push(format!("conclave: warning: {gap}: {}", members.join(", ")));
        }
    }
    notes.push(
        "conclave: whoever has the secret can make further tokens, which appear only after their \
         first use"
            .to_owned(),
    );
    notes
}

pub fn permissions_text(allow: &[Permission]) -> String {
    escape_controls(&Vec::from_iter(allow.iter().map(ToString::to_string)).join(" "))
}

pub(crate) fn expiry_text(expires_ms: Option<u64>) -> String {
    expires_ms.map_or("never".to_owned(), date)
}

pub(crate) const fn kind_text(kind: TokenKind) -> &'static str {
    match kind {
        TokenKind::Recorded => "recorded",
        TokenKind::Offline => "offline",
        TokenKind::Login => "login",
        TokenKind::Certificate => "certificate",
        TokenKind::Root => "root",
        TokenKind::Open => "open",
    }
}

pub const fn state_text(state: TokenState) -> &'static str {
    match state {
        TokenState::Active => "active",
        TokenState::Expired => "expired",
        TokenState::Revoked => "revoked",
        TokenState::Suspended => "suspended",
        TokenState::Superseded => "superseded",
    }
}
