//! What a provider says about a person or a machine, and the token name that follows from it.

use conclave_shared::api::login::{HASH_CHARACTERS, MAX_HINT_CHARACTERS, NAME_SEPARATOR};
use serde::Deserialize;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::settings::ProviderSettings;

pub(super) const EMAIL: &str = "email";
pub(super) const EMAIL_VERIFIED: &str = "email_verified";
/// The alphabet of base32 (RFC 4648), in lower case.
const BASE32: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
/// A refusal lists this many names of claims.
const MAX_LISTED_CLAIMS: usize = 64;

/// The claims of a JWT or of userinfo.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(transparent)]
pub struct ProviderClaims(Map<String, Value>);

impl ProviderClaims {
    /// Returns a claim, unless it is absent or null.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// Some providers send the flag as text.
    pub(super) fn has_verified_email(&self) -> bool {
        let flag = self.get(EMAIL_VERIFIED);
        flag.is_some_and(|it| *it == true || *it == "true")
    }

    /// Returns true if Entra has left out the groups, as it does above 200.
    pub(super) fn has_omitted_groups(&self) -> bool {
        let is_elsewhere = |names: &Value| names.get("groups").is_some();
        self.get("_claim_names").is_some_and(is_elsewhere) || self.get("hasgroups").is_some()
    }

    /// Adds the claims that are missing here.
    pub(super) fn fill_from(&mut self, mut userinfo: Self) {
        // The flag is about the address that came with it.
        if self.get(EMAIL).is_none() {
            self.0.remove(EMAIL_VERIFIED);
        } else if self.get(EMAIL) != userinfo.get(EMAIL) {
            userinfo.0.remove(EMAIL_VERIFIED);
        }
        for (name, value) in userinfo.0 {
            if self.get(&name).is_none() {
                self.0.insert(name, value);
            }
        }
    }

    /// Lists the names of the claims, without their values.
    pub(super) fn names(&self) -> String {
        let names = self.0.keys().take(MAX_LISTED_CLAIMS);
        Vec::from_iter(names.map(|name| format!("{name:.64}"))).join(", ")
    }

    /// Returns `HINT--HASH`. Only the hash tells callers apart, so an unverified email is a good hint.
    pub(super) fn token_name(&self, provider: &ProviderSettings) -> String {
        let local_part = self.text(EMAIL).and_then(|it| it.rsplit_once('@'));
        let of_email = local_part.map(|(local, _)| hint(local));
        let of_email = of_email.filter(|it| !it.is_empty());
        let hint = of_email.unwrap_or_else(|| hint(&provider.name));
        let hash = hash(&provider.issuer, self.text("sub").unwrap_or_default());
        format!("{hint}{NAME_SEPARATOR}{hash}")
    }
}

fn hint(text: &str) -> String {
    let lower = text.chars().map(|c| c.to_ascii_lowercase());
    let allowed = lower.filter(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    // A command would take a name with a leading dash for a flag.
    let allowed = allowed.skip_while(|c| *c == '-');
    allowed.take(MAX_HINT_CHARACTERS).collect()
}

fn hash(issuer: &str, subject: &str) -> String {
    let digest = Sha256::digest(format!("{issuer}\0{subject}"));
    let start = digest.iter().take(size_of::<u128>());
    let bits = start.fold(0_u128, |bits, byte| (bits << 8) | u128::from(*byte));
    let digit = |number: usize| (bits >> (128 - 5 * number)) as usize % BASE32.len();
    let digits = (1..=HASH_CHARACTERS).map(digit);
    digits.map(|digit| char::from(BASE32[digit])).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Names are stored in leases and revocations. The value is that of Python's `base64.b32encode`.
    #[test]
    fn the_hash_never_changes() {
        assert_eq!(hash("https://id.example.com", "4711"), "xnckykv6oyvzcztn");
    }

    #[test]
    fn a_hint_has_only_the_characters_of_a_name() {
        assert_eq!(hint("Ada.Lovelace+ops-team"), "ada.lovelaceop");
        assert_eq!(hint("--rm /é"), "rm");
    }

    #[test]
    fn a_flag_verifies_only_the_email_that_came_with_it() {
        let (own, other) = ("ada@example.com", "boss@example.com");
        for (id_token, userinfo, is_verified) in [
            (
                json!({}),
                json!({"email": own, "email_verified": true}),
                true,
            ),
            (
                json!({"email": own}),
                json!({"email": own, "email_verified": "true"}),
                true,
            ),
            (
                json!({"email": other}),
                json!({"email": own, "email_verified": true}),
                false,
            ),
            (
                json!({"email_verified": true}),
                json!({"email": other}),
                false,
            ),
        ] {
            let mut claims: ProviderClaims = serde_json::from_value(id_token).unwrap();
            claims.fill_from(serde_json::from_value(userinfo).unwrap());
            assert_eq!(claims.has_verified_email(), is_verified, "{claims:?}");
        }
    }
}
