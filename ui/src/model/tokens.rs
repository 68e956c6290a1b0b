//! The rows of the Access screen: tokens, certificates and rules of log-in, and what can be done with them.

use conclave_shared::ErrorCode;
use conclave_shared::api::{
    access::Permission,
    login::LoginRule,
    tokens::{NodeRules, TokenKind, TokenState},
};
use serde::Deserialize;

use super::{
    failure::{ApiError, UserMessage},
    invisible::visible,
    text::age,
};

/// The response to `GET /api/tokens`. One type reads its three kinds of rows, which keeps the page small.
#[derive(Debug, Deserialize)]
pub struct AccessListing {
    recorded: Vec<AccessRow>,
    seen: Vec<AccessRow>,
    certificates: Vec<AccessRow>,
    login_rules: Vec<NodeRules>,
    unreachable: Vec<String>,
    open_members: Vec<String>,
    incomplete_members: Vec<String>,
}

/// A token, a certificate, or a rule of log-in.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AccessRow {
    pub name: String,
    /// In an [`AccessTable`], only a rule has none.
    pub kind: Option<TokenKind>,
    pub allow: Vec<Permission>,
    pub state: TokenState,
    pub expires_ms: Option<u64>,
    pub last_used_ms: Option<u64>,
    pub created_by: Option<String>,
    pub created_ms: Option<u64>,
    /// The members whose settings have this certificate or rule.
    #[serde(default)]
    pub nodes: Vec<String>,
    #[serde(skip)]
    pub rule: Option<LoginRule>,
}

/// Who has access.
#[derive(Debug, Default)]
pub struct AccessTable {
    pub rows: Vec<AccessRow>,
    /// Sentences about the members whose clients may be missing from the rows.
    pub gaps: String,
}

impl From<AccessListing> for AccessTable {
    fn from(listing: AccessListing) -> Self {
        let mut table = Self::default();
        for set in listing.login_rules {
            for rule in set.rules {
                table.rows.push(AccessRow::of_rule(rule, set.nodes.clone()));
            }
        }
        for (kind, rows) in [
            (TokenKind::Recorded, listing.recorded),
            (TokenKind::Certificate, listing.certificates),
            (TokenKind::Offline, listing.seen),
        ] {
            for mut row in rows {
                row.kind.get_or_insert(kind);
                table.rows.push(row);
            }
        }
        for (members, gap) in [
            (
                listing.open_members,
                "Clients without a token are still served by ",
            ),
            (
                listing.unreachable,
                "Uses, certificates and rules are missing from ",
            ),
            (
                listing.incomplete_members,
                "The oldest uses were dropped by ",
            ),
        ] {
            if !members.is_empty() {
                table.gaps += &format!("{gap}{}. ", members.join(", "));
            }
        }
        table
    }
}

impl AccessTable {
    /// Returns the rows whose name contains `name`. With a `prefix`, it returns only those that
    /// can now write some key that starts with it.
    #[must_use]
    pub fn matching(&self, name: &str, prefix: Option<String>) -> Vec<&AccessRow> {
        let wanted = prefix.map(Permission::Write);
        let can = |row: &AccessRow, wanted| {
            row.state == TokenState::Active && row.allow.iter().any(|it| it.allows_part_of(wanted))
        };
        let matches = |row: &&AccessRow| {
            row.name.contains(name) && wanted.as_ref().is_none_or(|wanted| can(row, wanted))
        };
        self.rows.iter().filter(matches).collect()
    }

    /// Names the valid tokens that `name` has created or replaced. They outlast its revocation.
    #[must_use]
    pub fn created_by(&self, name: &str) -> String {
        let mut names = Vec::new();
        for row in &self.rows {
            let is_valid = row.state == TokenState::Active && row.name != name;
            if is_valid && row.created_by.as_deref() == Some(name) {
                names.push(row.name.clone());
            }
        }
        names.join(", ")
    }
}

impl AccessRow {
    fn of_rule(rule: LoginRule, nodes: Vec<String>) -> Self {
        Self {
            name: rule.name.clone(),
            kind: None,
            allow: rule.allow.iter().filter_map(|it| it.parse().ok()).collect(),
            state: TokenState::Active,
            expires_ms: None,
            last_used_ms: None,
            created_by: None,
            created_ms: None,
            nodes,
            rule: Some(rule),
        }
    }

    /// Identifies the row. A name without a record may have several rows.
    #[must_use]
    pub fn key(&self) -> String {
        if self.kind == Some(TokenKind::Recorded) {
            return self.name.clone();
        }
        let (allow, nodes) = (permission_list(&self.allow, " "), self.nodes.join(" "));
        format!("{} {} {allow} {nodes}", self.name, kind_word(self.kind))
    }

    /// Says whether the token works, and for how long.
    #[must_use]
    pub fn state_text(&self, now_ms: u64) -> String {
        let word = match (self.state, self.expires_ms) {
            (TokenState::Active, Some(end_ms)) if end_ms > now_ms => {
                return format!("Expires in {}", age(end_ms - now_ms));
            }
            (TokenState::Active, None) => "Active",
            (TokenState::Active | TokenState::Expired, _) => "Expired",
            (TokenState::Revoked, _) => "Revoked",
            (TokenState::Suspended, _) => "Suspended",
            (TokenState::Superseded, _) => "Replaced",
        };
        word.to_owned()
    }

    /// The conditions of a rule, one on each line.
    #[must_use]
    pub fn conditions(&self) -> String {
        let mut lines = String::new();
        for (claim, value) in self.rule.iter().flat_map(|rule| &rule.when) {
            lines += &format!("{claim} = {}\n", visible(value));
        }
        lines
    }

    /// The changes that the row offers.
    #[must_use]
    pub const fn actions(&self) -> &'static [TokenAction] {
        use TokenAction::{Change, Delete, Replace, Revoke};
        match (self.kind, self.state) {
            (Some(TokenKind::Recorded), TokenState::Revoked) => &[Delete],
            (None, _) | (_, TokenState::Revoked | TokenState::Superseded) => &[],
            (Some(TokenKind::Recorded), _) => &[Change, Replace, Revoke, Delete],
            (Some(TokenKind::Offline), _) => &[Replace, Revoke],
            _ => &[Revoke],
        }
    }
}

/// Names a kind of credential; `None` is a rule.
#[must_use]
pub const fn kind_word(kind: Option<TokenKind>) -> &'static str {
    match kind {
        None => "Log-in rule",
        Some(TokenKind::Recorded) => "Recorded",
        Some(TokenKind::Login) => "Log-in",
        Some(TokenKind::Certificate) => "Certificate",
        Some(TokenKind::Offline | TokenKind::Root | TokenKind::Open) => "Offline",
    }
}

/// A change of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenAction {
    Create,
    Change,
    Replace,
    Revoke,
    Delete,
}

impl TokenAction {
    /// Returns the verb, the test id of its button, and what the change means.
    #[must_use]
    pub const fn words(self) -> [&'static str; 3] {
        match self {
            Self::Create => [
                "Create",
                "token-create",
                "The cluster records the name and the permissions. You see the token only once.",
            ],
            Self::Change => [
                "Change",
                "token-change",
                "The token stays the same, and gets these permissions within seconds.",
            ],
            Self::Replace => [
                "Replace",
                "token-replace",
                "You get a new token, and all earlier tokens of this name stop working.",
            ],
            Self::Revoke => [
                "Revoke",
                "token-revoke",
                "All tokens of this name stop working within seconds, and the name gets no new one.",
            ],
            Self::Delete => [
                "Delete",
                "token-delete",
                "The record is removed and the name is revoked, so all its tokens stop working.",
            ],
        }
    }

    /// Explains why the change failed.
    #[must_use]
    pub fn failure(self, why: &ApiError) -> UserMessage {
        use ErrorCode::{InvalidArgument, NameTaken, TokenNotFound};
        let message = why.message();
        if why.may_be_applied() {
            return message.suffixed(" Check the list to see whether the change was applied.");
        }
        match why.code() {
            // The node's reasons for these are not whole sentences.
            Some(InvalidArgument | NameTaken | TokenNotFound) => {
                message.prefixed("Nothing was changed: ").suffixed(".")
            }
            _ => message,
        }
    }

    /// Returns true if the change ends the name's access.
    #[must_use]
    pub const fn ends_access(self) -> bool {
        matches!(self, Self::Revoke | Self::Delete)
    }

    /// Returns true if the change makes a new token.
    #[must_use]
    pub const fn issues(self) -> bool {
        matches!(self, Self::Create | Self::Replace)
    }
}

/// Writes permissions for display. None of them has a line break or an invisible character afterwards.
#[must_use]
pub fn permission_list(allow: &[Permission], separator: &str) -> String {
    let shown: Vec<String> = allow.iter().map(|it| visible(&it.to_string())).collect();
    shown.join(separator)
}

/// Reads one permission from each line. A line that shows one of `present` stands for exactly that one.
///
/// # Errors
///
/// A message that names the wrong line, or says that there is none.
pub fn read_permissions(text: &str, present: &[Permission]) -> Result<Vec<Permission>, String> {
    let mut allow = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if let Some(same) = present.iter().find(|it| visible(&it.to_string()) == line) {
            allow.push(same.clone());
            continue;
        }
        // `read:a/ write:b/` would be one permission with a useless prefix.
        let is_permission = |word: &str| word.parse::<Permission>().is_ok();
        if line.split([' ', ',']).skip(1).any(is_permission) {
            return Err(format!(
                "“{line}” has several permissions. Put each on its own line."
            ));
        }
        let wrong = |why| format!("“{line}” is not a permission: {why}.");
        allow.push(line.parse().map_err(wrong)?);
    }
    if allow.is_empty() {
        return Err("Enter at least one permission.".to_owned());
    }
    Ok(allow)
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::tokens::{ListedCertificate, RecordedToken, SeenToken, TokenList};

    use super::*;

    fn allow(text: &str) -> Vec<Permission> {
        text.split(' ').map(|it| it.parse().unwrap()).collect()
    }

    /// Goes through the node's own types, so that a renamed field fails here.
    fn table() -> AccessTable {
        let recorded = |name: &str, permissions, state| RecordedToken {
            name: name.to_owned(),
            id: String::new(),
            allow: allow(permissions),
            state,
            expires_ms: Some(180_000),
            created_by: "ada".to_owned(),
            created_ms: 1,
            last_used_ms: Some(2),
        };
        let rule = LoginRule {
            name: "ops".to_owned(),
            provider: "company".to_owned(),
            kind: "people".to_owned(),
            issuer: "https://id.example.com".to_owned(),
            when: [("groups".to_owned(), "ops".to_owned())].into(),
            allow: vec!["write:".to_owned()],
            ttl_seconds: 60,
        };
        let list = TokenList {
            recorded: vec![
                recorded("db", "write:prod/db/", TokenState::Active),
                recorded("old", "write:prod/", TokenState::Revoked),
            ],
            seen: vec![SeenToken {
                name: "ada".to_owned(),
                kind: TokenKind::Login,
                allow: allow("admin"),
                state: TokenState::Active,
                expires_ms: None,
                last_used_ms: 3,
            }],
            certificates: vec![ListedCertificate {
                name: "kube".to_owned(),
                allow: allow("read:prod/"),
                state: TokenState::Active,
                nodes: vec!["n0".to_owned()],
                last_used_ms: None,
            }],
            login_rules: vec![NodeRules {
                nodes: vec!["n0".to_owned()],
                rules: vec![rule],
            }],
            unreachable: vec!["n1".to_owned(), "n2".to_owned()],
            ..TokenList::default()
        };
        let listing: AccessListing = serde_json::from_value(serde_json::json!(list)).unwrap();
        listing.into()
    }

    #[test]
    fn each_kind_of_access_is_a_row() {
        let table = table();
        let line = |row: &AccessRow| {
            let (kind, state) = (kind_word(row.kind), row.state_text(0));
            format!("{} {kind} {state} {}", row.name, row.actions().len())
        };
        assert_eq!(
            table.rows.iter().map(line).collect::<Vec<_>>(),
            [
                "ops Log-in rule Active 0",
                "db Recorded Expires in 3 min 4",
                "old Recorded Revoked 1",
                "kube Certificate Active 1",
                "ada Log-in Active 1",
            ]
        );
        let db = &table.rows[1];
        assert_eq!((db.created_ms, db.last_used_ms), (Some(1), Some(2)));
        assert_eq!(db.state_text(180_000), "Expired");
        assert_eq!(table.rows[0].conditions(), "groups = ops\n");
        assert_eq!(table.rows[3].nodes, ["n0"]);
        assert!(table.gaps.ends_with("are missing from n1, n2. "));
        assert_eq!(table.created_by("ada"), "db");
    }

    #[test]
    fn the_filter_finds_who_can_write_any_part_of_a_prefix() {
        let table = table();
        let names = |name, prefix: Option<&str>| {
            let rows = table.matching(name, prefix.map(str::to_owned));
            rows.iter().map(|it| it.name.as_str()).collect::<Vec<_>>()
        };
        assert_eq!(names("", Some("prod/")), ["ops", "db", "ada"]);
        assert_eq!(names("", Some("test/")), ["ops", "ada"]);
        assert_eq!(names("o", None), ["ops", "old"]);
    }

    #[test]
    fn each_line_is_one_permission() {
        let read = |text| read_permissions(text, &[]);
        assert_eq!(read(" status \r\n\nlock:a/\n"), Ok(allow("status lock:a/")));
        assert_eq!(read("read:a b/"), Ok(vec![Permission::Read("a b/".into())]));
        for (text, message) in [
            ("\n", "at least one"),
            ("wrte:a/", "“wrte:a/” is not a permission"),
            ("read:a/, write:b/", "its own line"),
        ] {
            assert!(read(text).unwrap_err().contains(message), "{text}");
        }
    }

    #[test]
    fn an_unchanged_line_grants_what_it_did_before() {
        let present = ["a\nadmin", "b "].map(|prefix| Permission::Read(prefix.to_owned()));
        let shown = permission_list(&present, "\n");
        assert_eq!(read_permissions(&shown, &present), Ok(present.to_vec()));
    }
}
