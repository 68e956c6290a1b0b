//! Access tokens: reading a pasted one, where it may be sent, and what the pages may request with it.
//!
//! The node refuses a listing or stream as a whole if it names more than the token allows. The node
//! enforces all permissions; the checks here only avoid requests that would be refused.

use std::fmt;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
pub use conclave_shared::address::is_loopback;
use conclave_shared::api::{
    access::{Permission, TOKEN_PREFIX, TokenClaims},
    login::readable_name,
    tokens::{OwnAccess, TokenKind},
};

use super::{events::filter::KINDS, news::Interest};

/// Length of an HMAC-SHA-256 in Base64.
const SIGNATURE_CHARS: usize = 43;

/// A token, and what the node has last said about it. A recorded token does not carry its permissions.
#[derive(Clone, PartialEq, Eq)]
pub struct BrowserToken {
    pub text: String,
    pub claims: TokenClaims,
    pub kind: TokenKind,
}

// Leaves out the text, which must not end up in a message.
impl fmt::Debug for BrowserToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.claims.fmt(f)
    }
}

/// Says what a permission allows, as the end of "The token can".
fn ability(permission: &Permission) -> String {
    let (verb, things, prefix) = match permission {
        Permission::Admin => return "do everything".to_owned(),
        Permission::Status => return "see the cluster's status".to_owned(),
        Permission::Read(prefix) => ("read", "keys", prefix),
        Permission::Write(prefix) => ("change", "keys", prefix),
        Permission::Lock(prefix) => ("take", "locks", prefix),
    };
    match prefix.as_str() {
        "" => format!("{verb} all {things}"),
        _ => format!("{verb} {things} under “{prefix}”"),
    }
}

/// Names the permission that a token lacks.
#[must_use]
pub fn lack_of(needed: Permission<&str>) -> String {
    let needed = match needed {
        Permission::Read("") => "read access to all keys".to_owned(),
        Permission::Write("") => "write access to all keys".to_owned(),
        Permission::Lock("") => "access to all locks".to_owned(),
        _ => needed.to_string(),
    };
    format!("Not allowed: this needs a token with {needed}.")
}

/// What a listing contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListedNames {
    Keys,
    Locks,
}

/// Finds the token in pasted text, ignoring white space within it and anything around it.
///
/// # Errors
///
/// A message for the user if the text contains no complete token.
pub fn find_token(pasted: &str) -> Result<String, &'static str> {
    let text: String = pasted.chars().filter(char::is_ascii_graphic).collect();
    if !text.contains(TOKEN_PREFIX) {
        return Err("This is not a token. A token starts with conclave_.");
    }
    text.match_indices(TOKEN_PREFIX)
        .find_map(|(start, _)| token_at_start(&text[start..]))
        .ok_or("The token is incomplete or damaged. Copy all of it again.")
}

fn token_at_start(text: &str) -> Option<String> {
    let (payload, rest) = text.strip_prefix(TOKEN_PREFIX)?.split_once('.')?;
    let signature = rest.get(..SIGNATURE_CHARS)?;
    BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
    let claims = BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?;
    let is_object = claims.starts_with(b"{") && claims.ends_with(b"}");
    is_object.then(|| format!("{TOKEN_PREFIX}{payload}.{signature}"))
}

impl BrowserToken {
    /// Returns `None` if the node has ignored the token, because it is open.
    #[must_use]
    pub fn new(text: &str, own: OwnAccess) -> Option<Self> {
        Some(Self {
            text: text.to_owned(),
            claims: TokenClaims {
                name: own.name?,
                allow: own.allow,
                expires: own.expires_ms.map(|ms| ms / 1_000),
            },
            kind: own.kind,
        })
    }

    /// Names the token and its permissions, as a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut abilities: Vec<String> = self.claims.allow.iter().map(ability).collect();
        if abilities.is_empty() {
            abilities.push(ability(&Permission::Status));
        }
        format!(
            "The token {} can {}.",
            readable_name(&self.claims.name),
            abilities.join(", and ")
        )
    }

    /// The prefixes that the token may list. None of them contains another.
    #[must_use]
    pub fn prefixes(&self, names: ListedNames) -> Vec<String> {
        let mut all = Vec::<String>::new();
        for entry in &self.claims.allow {
            let prefix = match entry {
                Permission::Admin => "",
                Permission::Read(prefix) | Permission::Write(prefix) => prefix,
                Permission::Lock(prefix) if names == ListedNames::Locks => prefix,
                Permission::Lock(_) | Permission::Status => continue,
            };
            if !is_within(prefix, &all) {
                all.retain(|other| !other.starts_with(prefix));
                all.push(prefix.to_owned());
            }
        }
        all
    }

    /// Returns true when the token may list everything that starts with `prefix`.
    #[must_use]
    pub fn may_list(&self, names: ListedNames, prefix: &str) -> bool {
        is_within(prefix, &self.prefixes(names))
    }

    /// Returns true when this token may read all that `other` may.
    #[must_use]
    pub fn reads_all_of(&self, other: &Self) -> bool {
        let covers = |names| {
            other
                .prefixes(names)
                .iter()
                .all(|it| self.may_list(names, it))
        };
        covers(ListedNames::Keys)
            && covers(ListedNames::Locks)
            && (self.claims.allows(Permission::Admin) || !other.claims.allows(Permission::Admin))
    }

    /// Returns true when the token may see locks outside the prefixes of its keys. One stream
    /// cannot carry both these locks and key events.
    #[must_use]
    pub fn has_separate_locks(&self) -> bool {
        let locks = self.prefixes(ListedNames::Locks);
        !locks
            .iter()
            .all(|prefix| self.may_list(ListedNames::Keys, prefix))
    }

    /// Completes a search to an allowed prefix, preferably the one that contains `selected`.
    #[must_use]
    pub fn complete(&self, names: ListedNames, search: &str, selected: &str) -> Option<String> {
        let mut all = self.prefixes(names);
        all.retain(|prefix| prefix.starts_with(search));
        let preferred = all
            .iter()
            .find(|prefix| selected.starts_with(prefix.as_str()));
        preferred.or(all.first()).cloned()
    }

    /// Reduces a subscription to what the token allows. Key events take priority over separate locks.
    #[must_use]
    pub fn narrow(&self, interest: &Interest) -> Interest {
        let has =
            |kind: &str| interest.types.is_empty() || interest.types.iter().any(|one| one == kind);
        let has_keys = KINDS
            .into_iter()
            .any(|kind| !matches!(kind, "lock" | "member") && has(kind));
        let keys = self.overlap(ListedNames::Keys, &interest.prefixes);
        let locks = self.overlap(ListedNames::Locks, &interest.prefixes);
        let (mut prefixes, types) = if has_keys && !keys.is_empty() {
            (keys, interest.types.clone())
        } else if has("lock") && !locks.is_empty() {
            (locks, vec!["lock".to_owned(), "member".to_owned()])
        } else {
            (Vec::new(), vec!["member".to_owned()])
        };
        prefixes.retain(|prefix| !prefix.is_empty());
        Interest { prefixes, types }
    }

    /// Returns why the token may see none of the keys and locks that a subscription asks for.
    #[must_use]
    pub fn refusal_of(&self, interest: &Interest) -> Option<String> {
        let is_refused = self.narrow(interest).types == ["member"] && interest.types != ["member"];
        let prefix = interest.prefixes.first().map_or("", String::as_str);
        is_refused.then(|| lack_of(Permission::Read(prefix)))
    }

    /// The prefixes that are both allowed and requested. No requested prefix means all.
    fn overlap(&self, names: ListedNames, requested: &[String]) -> Vec<String> {
        let mut both = Vec::new();
        for allowed in self.prefixes(names) {
            if requested.is_empty() || is_within(&allowed, requested) {
                both.push(allowed);
            } else {
                both.extend(
                    requested
                        .iter()
                        .filter(|prefix| prefix.starts_with(&allowed))
                        .cloned(),
                );
            }
        }
        both
    }
}

fn is_within(name: &str, prefixes: &[String]) -> bool {
    prefixes
        .iter()
        .any(|prefix| name.starts_with(prefix.as_str()))
}

/// Returns true when the network cannot read requests to `origin`: it is HTTPS or a loopback address.
#[must_use]
pub fn is_private(origin: &str) -> bool {
    origin.starts_with("https://") || origin.strip_prefix("http://").is_some_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(allow: &str) -> BrowserToken {
        let allow = allow
            .split(' ')
            .map(|entry| entry.parse().unwrap())
            .collect();
        let own = OwnAccess {
            name: Some("t".to_owned()),
            kind: TokenKind::Recorded,
            allow,
            expires_ms: None,
        };
        BrowserToken::new("", own).unwrap()
    }

    #[test]
    fn a_token_is_found_in_what_was_pasted() {
        let text = format!(
            "conclave_eyJuYW1lIjoiYSIsImFsbG93IjpbImFkbWluIl19.{}",
            "A".repeat(43)
        );
        let (start, end) = text.split_at(30);
        for pasted in [
            format!("-H \"Authorization: Bearer {start}\r\n {end}\""),
            format!("conclave_token=\u{201c}{text}\u{201d}"),
            format!("{text}\nroot@n0:~#"),
        ] {
            assert_eq!(find_token(&pasted).unwrap(), text);
        }
        for pasted in ["", "secret", start, &text[..text.len() - 1]] {
            assert!(find_token(pasted).is_err(), "{pasted}");
        }
    }

    #[test]
    fn a_permission_is_said_in_words() {
        assert_eq!(ability(&Permission::Read(String::new())), "read all keys");
        assert_eq!(token("admin").summary(), "The token t can do everything.");
        let write = Permission::Write("app/".to_owned());
        assert_eq!(ability(&write), "change keys under “app/”");
    }

    #[test]
    fn a_subscription_names_only_what_the_token_allows() {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        let interest = |(prefixes, types)| Interest {
            prefixes: list(prefixes),
            types: list(types),
        };
        for (allow, requested, sent) in [
            ("read:a/ admin", ("", ""), ("", "")),
            ("status", ("", ""), ("", "member")),
            ("lock:", ("", ""), ("", "lock member")),
            ("write:a/b read:a/ lock:l/", ("", ""), ("a/", "")),
            ("read:a/ lock:l/", ("", "lock"), ("a/ l/", "lock member")),
            ("read:a/ read:b/", ("a/x", "put"), ("a/x", "put")),
            ("read:a/", ("b", ""), ("", "member")),
        ] {
            assert_eq!(
                token(allow).narrow(&interest(requested)),
                interest(sent),
                "{allow}"
            );
        }
    }

    #[test]
    fn plain_http_is_private_on_loopback_only() {
        for origin in [
            "https://n0:1",
            "http://localhost",
            "http://127.0.0.2:1",
            "http://[::1]:1",
            "http://[::1]",
        ] {
            assert!(is_private(origin), "{origin}");
        }
        for origin in [
            "",
            "http://n0:1",
            "http://127.0.0.1.example:1",
            "http://localhost:1@n0",
        ] {
            assert!(!is_private(origin), "{origin}");
        }
    }

    #[test]
    fn events_that_the_token_may_not_see_are_refused_and_not_absent() {
        let refusal = |allow, prefix: &str, types: &str| {
            let [prefixes, types] =
                [prefix, types].map(|it| it.split_whitespace().map(str::to_owned).collect());
            token(allow).refusal_of(&Interest { prefixes, types })
        };
        assert!(
            refusal("status", "", "")
                .unwrap()
                .contains("read access to all keys")
        );
        assert!(refusal("read:a/", "b/", "").unwrap().contains("read:b/"));
        assert!(refusal("lock:", "", "put").is_some());
        assert_eq!(refusal("status", "", "member"), None);
        assert_eq!(refusal("read:a/", "", ""), None);
    }
}
