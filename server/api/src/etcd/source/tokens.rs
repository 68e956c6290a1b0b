//! Turns etcd's users into `conclave token create` commands.
//!
//! A token never reaches a key that its user could not. Its permissions are prefixes, and `write:`
//! includes reading, so some of etcd's grants have no equivalent. Comments name those.

use std::collections::BTreeSet;

use conclave_base::util::shell::quoted;
use conclave_security::security::{TOKEN_NAME_BYTES, fits_in_token, token_name};
use conclave_shared::api::access::{Permission, TokenClaims};
use conclave_state::Span;

use crate::etcd::messages::users::{READ, READ_WRITE, RoleGrant, WRITE};
use crate::etcd::steps;

pub(super) struct EtcdUser<'a> {
    pub(super) name: &'a [u8],
    pub(super) has_root_role: bool,
    /// The grants of all other roles.
    pub(super) grants: Vec<&'a RoleGrant>,
}

/// Returns the lines of a shell script: comments, and one command for each user.
pub(super) fn commands(users: &[EtcdUser<'_>]) -> Vec<String> {
    // Tokens of one name share their leases and their revocation, so each user gets another.
    let mut taken = BTreeSet::from_iter(users.iter().filter_map(|user| usable_name(user.name)));
    let mut lines = Vec::new();
    for user in users {
        let name = usable_name(user.name).unwrap_or_else(|| new_name(user.name, &taken));
        taken.insert(name.clone());
        let claims = user.claims(name);

        lines.push(format!("# user {}", quoted(user.name)));
        let missing = user.grants.iter().filter(|it| !it.is_covered_by(&claims));
        lines.extend(BTreeSet::from_iter(missing.map(|it| user.omission(it))));

        let permissions = claims
            .allow
            .iter()
            .map(|it| quoted(it.to_string().as_bytes()));
        lines.push(format!(
            "conclave token create {name} {} -secret secret > {name}.token",
            Vec::from_iter(permissions).join(" "),
            name = claims.name
        ));
    }
    lines
}

/// Returns a name that is valid for a token, and looks like neither a flag nor a hidden file.
fn usable_name(name: &[u8]) -> Option<String> {
    let name = token_name(str::from_utf8(name).ok()?).ok()?;
    (!name.starts_with(['-', '.'])).then_some(name)
}

fn new_name(user: &[u8], taken: &BTreeSet<String>) -> String {
    let lower = String::from_utf8_lossy(user).to_ascii_lowercase();
    let mut stem = lower.replace(|it: char| token_name(&it.to_string()).is_err(), "-");
    stem.truncate(TOKEN_NAME_BYTES);
    if usable_name(stem.as_bytes()).is_none() {
        stem.insert_str(0, "etcd-");
        stem.truncate(TOKEN_NAME_BYTES);
    }
    let mut name = stem.clone();
    let mut number = 1;
    while taken.contains(&name) {
        number += 1;
        let suffix = format!("-{number}");
        stem.truncate(TOKEN_NAME_BYTES - suffix.len());
        name = format!("{stem}{suffix}");
    }
    name
}

impl EtcdUser<'_> {
    fn claims(&self, name: String) -> TokenClaims {
        let mut claims = TokenClaims {
            name,
            allow: Vec::from_iter(self.has_root_role.then_some(Permission::Admin)),
            expires: None,
        };
        // In this order, a prefix comes before the longer ones that it covers.
        for prefix in BTreeSet::from_iter(self.grants.iter().filter_map(|it| it.prefix())) {
            if !self.may(READ, prefix) || claims.allows(Permission::Write(prefix)) {
                continue;
            }
            if self.may(WRITE, prefix) {
                claims.allow.push(Permission::Write(prefix.to_owned()));
            } else if !claims.allows(Permission::Read(prefix)) {
                claims.allow.push(Permission::Read(prefix.to_owned()));
            }
            if !fits_in_token(&claims) {
                claims.allow.pop();
            }
        }
        if claims.allow.is_empty() {
            claims.allow.push(Permission::Status);
        }
        claims
    }

    /// Returns whether a grant allows `action` on all keys with the prefix.
    fn may(&self, action: i32, prefix: &str) -> bool {
        self.grants
            .iter()
            .filter(|grant| grant.kind == action || grant.kind == READ_WRITE)
            .any(|grant| grant.prefix().is_some_and(|it| prefix.starts_with(it)))
    }

    /// Returns the comment for a grant that the token lacks.
    fn omission(&self, grant: &RoleGrant) -> String {
        let kind = match grant.kind {
            READ => "read",
            WRITE => "write-only",
            READ_WRITE => "readwrite",
            _ => "unknown",
        };
        let key = quoted(&grant.key);
        let keys = match (grant.prefix(), &grant.range_end[..]) {
            (Some(prefix), _) => format!("the prefix {}", quoted(prefix.as_bytes())),
            (None, []) => format!("the single key {key}"),
            (None, [0]) => format!("all keys from {key} on"),
            (None, end) => format!("the range from {key} to {}", quoted(end)),
        };
        let reason = match grant.prefix() {
            None => "a token has only text prefixes",
            Some(prefix) if self.may(READ, prefix) => "the token would be too large",
            Some(_) => "a token that writes can also read",
        };
        format!("#   not granted: {kind} access to {keys}, because {reason}")
    }
}

impl RoleGrant {
    fn span(&self) -> Span {
        steps::span(&self.key, &self.range_end)
    }

    /// Returns the prefix that has exactly this grant's keys, if a command line can hold it.
    fn prefix(&self) -> Option<&str> {
        if self.key[..] == [0] && self.range_end[..] == [0] {
            return Some("");
        }
        let text = str::from_utf8(&self.key).ok()?;
        let is_prefix = !text.is_empty() && self.span() == Span::of_prefix(text);
        (is_prefix && !text.contains('\0')).then_some(text)
    }

    fn is_covered_by(&self, claims: &TokenClaims) -> bool {
        let span = self.span();
        if self.kind == READ {
            claims.allows(Permission::Read(span.common_prefix()))
        } else {
            claims.allows(Permission::Write(span.common_prefix()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(kind: i32, key: &str, end: &str) -> RoleGrant {
        RoleGrant {
            kind,
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
        }
    }

    fn user<'a>(name: &'a str, grants: impl IntoIterator<Item = &'a RoleGrant>) -> EtcdUser<'a> {
        EtcdUser {
            name: name.as_bytes(),
            has_root_role: name == "root",
            grants: Vec::from_iter(grants),
        }
    }

    #[test]
    fn roles_are_merged_and_quoted_and_the_rest_is_named() {
        let grants = [
            grant(READ, "a/", "a0"),
            grant(WRITE, "a/b/", "a/b0"),
            grant(READ, "a/covered", ""),
            grant(READ_WRITE, "it's $x/", "it's $x0"),
            grant(READ_WRITE, "one\n", ""),
            grant(WRITE, "log/", "log0"),
            grant(READ, "m", "p"),
            grant(READ, "x", "\0"),
        ];
        assert_eq!(
            commands(&[user("App 1", &grants), user("root", &grants)]).join("\n"),
            r"# user 'App 1'
#   not granted: read access to all keys from x on, because a token has only text prefixes
#   not granted: read access to the range from m to p, because a token has only text prefixes
#   not granted: readwrite access to the single key $'one\012', because a token has only text prefixes
#   not granted: write-only access to the prefix log/, because a token that writes can also read
conclave token create app-1 read:a/ write:a/b/ 'write:it'\''s $x/' -secret secret > app-1.token
# user root
conclave token create etcd-root admin -secret secret > etcd-root.token"
        );
    }

    #[test]
    fn a_token_allows_no_more_than_etcd_and_less_only_with_a_comment() {
        let mut all = Vec::new();
        for kind in [READ, WRITE, READ_WRITE] {
            for key in ["\0", "a", "aa", "b"] {
                all.extend(["", "\0", "\x01", "ab", "b", "c"].map(|end| grant(kind, key, end)));
            }
        }
        for pair in all.iter().flat_map(|a| all.iter().map(move |b| [a, b])) {
            let claims = user("u", pair).claims("u".to_owned());
            let has_comment = commands(&[user("u", pair)]).len() > 2;
            for key in ["\0", "0", "a", "a0", "aa", "aaa", "ab", "b", "bb", "c"] {
                for (action, need) in [
                    (READ, Permission::Read(key)),
                    (WRITE, Permission::Write(key)),
                ] {
                    let in_etcd = pair.iter().any(|it| {
                        [action, READ_WRITE].contains(&it.kind) && it.span().contains(key)
                    });
                    assert!(
                        claims.allows(need) == in_etcd || (in_etcd && has_comment),
                        "{need} with {pair:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn names_are_valid_and_distinct_and_a_valid_one_stays() {
        let long = ["x".repeat(40), "x".repeat(41), "é".repeat(40)];
        let names = [
            "App",
            "app",
            "app-2",
            "root",
            "Root",
            "etcd-root",
            "-x",
            "..",
            "",
        ];
        let all = names.into_iter().chain(long.iter().map(String::as_str));
        let lines = commands(&Vec::from_iter(all.map(|name| user(name, []))));
        let chosen = Vec::from_iter(lines.iter().filter_map(|line| line.split(' ').nth(3)));
        assert_eq!(chosen[..4], ["app-3", "app", "app-2", "etcd-root-2"]);
        assert!(chosen.iter().all(|it| usable_name(it.as_bytes()).is_some()));
        assert_eq!(BTreeSet::from_iter(chosen).len(), 12);
    }

    #[test]
    fn grants_beyond_the_limits_of_a_token_are_named() {
        for (width, fitting) in [(2, 32), (1_200, 2)] {
            let folders = (0..40).map(|it| format!("{it:0width$}"));
            let grants = folders.map(|it| grant(READ, &format!("{it}/"), &format!("{it}0")));
            let script = commands(&[user("u", &Vec::from_iter(grants))]).join("\n");
            assert_eq!(script.matches(" read:").count(), fitting);
            assert_eq!(script.matches("too large").count(), 40 - fitting);
        }
    }
}
