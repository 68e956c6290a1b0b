//! Signs and verifies access tokens. Any node can verify a signature without a leader.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use conclave_shared::api::access::{
    Permission, REVOCATION_KEYS, RecordedClaims, TOKEN_PREFIX, TokenClaims,
};
use conclave_shared::api::login::{hash_revocation_key, split_login_name};
use conclave_shared::api::tokens::TokenKind;
use conclave_state::TokenKeys;
use ring::hmac;
use subtle::ConstantTimeEq as _;

use super::record::{RecordLink, record_key};

const MALFORMED: &str =
    "the token is invalid: it is incomplete, or was not made by conclave token create";
const TOKEN_BYTES: usize = 4 << 10;
/// Longest name of a token.
pub const TOKEN_NAME_BYTES: usize = 32;
const MAX_PERMISSIONS: usize = 32;
/// The token name used by nodes and tools that have the secret. It cannot be revoked, so an
/// operator is never locked out.
const ROOT: &str = "root";

/// Checks the form of a token name.
///
/// # Errors
///
/// The name is reserved or has the wrong form.
pub fn token_name(name: &str) -> Result<String, &'static str> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'_');
    if name == ROOT {
        return Err("the name root is reserved for nodes and tools");
    }
    match (1..=TOKEN_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) {
        true => Ok(name.to_owned()),
        false => Err("a token name must be 1 to 32 characters from a-z 0-9 . - _"),
    }
}

/// Checks the name that a user chose for a new token.
///
/// # Errors
///
/// As [`token_name`], or the name has the form that a log-in gives.
pub fn chosen_name(name: &str) -> Result<String, &'static str> {
    check_not_login_name(name)?;
    token_name(name)
}

/// Keeps other credentials from acting as a person or machine that logs in.
///
/// # Errors
///
/// The name has the form that a log-in gives.
pub fn check_not_login_name(name: &str) -> Result<(), &'static str> {
    match split_login_name(name) {
        Some(_) => Err("names that end in -- and 16 letters or digits are reserved for log-ins"),
        None => Ok(()),
    }
}

/// Checks that claims are within the limits of [`TokenKey::sign`], which no key affects.
///
/// # Errors
///
/// As [`TokenKey::sign`].
pub fn check_limits(claims: &TokenClaims) -> Result<(), String> {
    let key = TokenKey::derive(&[], std::iter::empty());
    key.sign(claims).map(drop)
}

/// Returns whether [`check_limits`] accepts the claims.
#[must_use]
pub fn fits_in_token(claims: &TokenClaims) -> bool {
    check_limits(claims).is_ok()
}

/// Returns the key that marks a token name as revoked. While it exists, all tokens with that name
/// are refused.
#[must_use]
pub fn revocation_key(name: &str) -> String {
    format!("{REVOCATION_KEYS}{name}")
}

/// Returns all keys that revoke a name. One key revokes all the names of a log-in's hash.
#[must_use]
pub fn revocation_keys(name: &str) -> Vec<String> {
    let mut keys = Vec::from_iter(hash_revocation_key(name));
    keys.push(revocation_key(name));
    keys.dedup();
    keys
}

/// A token as a client sends it. It prints as `***`.
#[derive(Clone)]
pub struct TokenText(pub(super) String);

impl TokenText {
    /// Returns the text, which must not be logged.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// A token with a valid signature. It may still be expired or revoked.
#[derive(Debug)]
pub struct VerifiedToken {
    /// What is signed. A recorded token has only its name here: see [`Self::with_claims`].
    pub claims: TokenClaims,
    pub kind: TokenKind,
    /// Empty for `root`, which cannot be revoked.
    pub keys: TokenKeys,
    /// `None` unless the token is a recorded one.
    pub record: Option<RecordLink>,
    /// The earliest end among the issuers that came with a client certificate, seconds since 1970.
    pub issuers_expire: Option<u64>,
    /// The minute since 1970 in which the use of this token was last recorded.
    pub noted_minute: AtomicU64,
}

/// Returns true if a header or password is meant as a token, valid or not. Open nodes ignore other
/// credentials, such as those for a proxy, so a node with `-securing` must ignore them too.
#[must_use]
pub fn mentions_token(text: &[u8]) -> bool {
    text.split(u8::is_ascii_whitespace)
        .any(|word| word.starts_with(TOKEN_PREFIX.as_bytes()))
}

/// The HMAC keys for tokens, one for each secret.
#[derive(Debug)]
pub struct TokenKey {
    signing: hmac::Key,
    others: Vec<hmac::Key>,
}

impl TokenKey {
    /// Derives the keys from the private keys of the secrets.
    pub(super) fn derive<'a>(signing: &'a [u8], others: impl Iterator<Item = &'a [u8]>) -> Self {
        let derive = |private_key| {
            let derived = hmac::sign(
                &hmac::Key::new(hmac::HMAC_SHA256, private_key),
                b"conclave token",
            );
            hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
        };
        Self {
            signing: derive(signing),
            others: others.map(derive).collect(),
        }
    }

    /// Creates a token.
    ///
    /// # Errors
    ///
    /// The token would have too many permissions or be too long.
    pub fn sign(&self, claims: &TokenClaims) -> Result<TokenText, String> {
        let count = claims.allow.len();
        if count > MAX_PERMISSIONS {
            return Err(format!(
                "the token would have {count} permissions; the limit is {MAX_PERMISSIONS}"
            ));
        }
        let token = self.sign_json(&serde_json::to_vec(claims).map_err(|error| error.to_string())?);
        match token.0.len() {
            ..=TOKEN_BYTES => Ok(token),
            bytes => Err(format!(
                "the token would be {bytes} bytes long; the limit is {TOKEN_BYTES}"
            )),
        }
    }

    /// Creates the token of a record.
    #[must_use]
    pub fn sign_recorded(&self, claims: &RecordedClaims) -> TokenText {
        self.sign_json(&serde_json::to_vec(claims).expect("the claims are two texts"))
    }

    pub(super) fn sign_json(&self, json: &[u8]) -> TokenText {
        let signed = format!("{TOKEN_PREFIX}{}", BASE64.encode(json));
        let signature = BASE64.encode(hmac::sign(&self.signing, signed.as_bytes()));
        TokenText(format!("{signed}.{signature}"))
    }

    #[must_use]
    pub fn root(&self) -> TokenText {
        let claims = TokenClaims {
            name: ROOT.to_owned(),
            allow: vec![Permission::Admin],
            expires: None,
        };
        self.sign(&claims)
            .expect("the root token is within the limits")
    }

    /// Verifies and decodes a token. The signature is checked before the claims are parsed.
    pub(super) fn verify(&self, text: &str) -> Result<VerifiedToken, &'static str> {
        let (signed, signature) = text
            .rsplit_once('.')
            .filter(|_| text.len() <= TOKEN_BYTES)
            .ok_or(MALFORMED)?;
        let payload = signed.strip_prefix(TOKEN_PREFIX).ok_or(MALFORMED)?;
        let signature = BASE64.decode(signature).or(Err(MALFORMED))?;
        let mut keys = std::iter::once(&self.signing).chain(&self.others);
        if !keys.any(|key| hmac::verify(key, signed.as_bytes(), &signature).is_ok()) {
            return Err("the token is invalid: it was changed, or made with another secret");
        }
        let json = BASE64.decode(payload).or(Err(MALFORMED))?;
        match serde_json::from_slice(&json) {
            Ok(RecordedClaims { name, id }) if chosen_name(&name).is_ok() => {
                Ok(VerifiedToken::recorded(name, id))
            }
            _ => VerifiedToken::of_signed(&json),
        }
    }
}

impl VerifiedToken {
    /// Parses claims whose signature has been checked.
    pub(super) fn of_signed(json: &[u8]) -> Result<Self, &'static str> {
        let claims: TokenClaims = serde_json::from_slice(json).or(Err(
            "the token is invalid: it has a field or permission that this version does not support",
        ))?;
        let is_root = claims.name == ROOT;
        if claims.allow.len() > MAX_PERMISSIONS || !(is_root || token_name(&claims.name).is_ok()) {
            return Err(MALFORMED);
        }
        let kind = match split_login_name(&claims.name) {
            _ if is_root => TokenKind::Root,
            Some(_) => TokenKind::Login,
            None => TokenKind::Offline,
        };
        Ok(Self::new(claims, kind))
    }

    pub(super) fn new(claims: TokenClaims, kind: TokenKind) -> Self {
        let name = &claims.name;
        let keys = match kind {
            TokenKind::Root | TokenKind::Open => TokenKeys::default(),
            TokenKind::Recorded | TokenKind::Offline => TokenKeys {
                revocations: revocation_keys(name),
                record: Some(record_key(name)),
            },
            TokenKind::Login | TokenKind::Certificate => TokenKeys {
                revocations: revocation_keys(name),
                record: None,
            },
        };
        Self {
            claims,
            kind,
            keys,
            record: None,
            issuers_expire: None,
            noted_minute: AtomicU64::default(),
        }
    }

    /// Returns a recorded token, which allows nothing until it has learned its record.
    pub fn recorded(name: String, id: String) -> Self {
        let claims = TokenClaims {
            name,
            allow: Vec::new(),
            expires: None,
        };
        let link = RecordLink {
            id,
            ..RecordLink::default()
        };
        Self {
            record: Some(link),
            ..Self::new(claims, TokenKind::Recorded)
        }
    }

    #[must_use]
    pub fn is_root(&self) -> bool {
        self.kind == TokenKind::Root
    }

    /// Returns true for a recorded token that has not learned its record yet.
    #[must_use]
    pub fn lacks_record(&self) -> bool {
        let link = self.record.as_ref();
        link.is_some_and(|it| it.known.load().is_none())
    }

    /// Shows the present permissions and expiry: the signed ones, or those of the newest known record.
    pub fn with_claims<T>(&self, look: impl FnOnce(&TokenClaims) -> T) -> T {
        let Some(link) = &self.record else {
            return look(&self.claims);
        };
        let known = link.known.load();
        look(known.as_ref().map_or(&self.claims, |it| &it.claims))
    }

    /// Returns how often the token is known to have lost a permission.
    #[must_use]
    pub fn narrowings(&self) -> u64 {
        let of_link = |link: &RecordLink| link.known.load().as_ref().map(|it| it.narrowings);
        self.record.as_ref().and_then(of_link).unwrap_or(0)
    }
}

/// The last token of one connection, so that a repeated token is verified only once.
#[derive(Debug, Default)]
pub struct TokenCache(Option<(TokenText, Arc<VerifiedToken>)>);

impl TokenCache {
    /// Verifies a token's signature and form.
    ///
    /// # Errors
    ///
    /// The token is invalid. The message is for the client.
    pub fn verify(
        &mut self,
        key: &TokenKey,
        text: &str,
    ) -> Result<Arc<VerifiedToken>, &'static str> {
        // Compare in constant time: behind a proxy, the cached token may belong to another client.
        if let Some((last, token)) = &self.0
            && is_equal(last.0.as_bytes(), text.as_bytes())
        {
            return Ok(token.clone());
        }
        let token = Arc::new(key.verify(text)?);
        self.0 = Some((TokenText(text.to_owned()), token.clone()));
        Ok(token)
    }

    /// Returns the last valid token.
    #[must_use]
    pub fn last(&self) -> Option<Arc<VerifiedToken>> {
        self.0.as_ref().map(|(_, token)| token.clone())
    }
}

/// Compares in constant time. Blocks of 8 bytes are much faster than single bytes.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    let ((blocks, rest), (other_blocks, other_rest)) = (one.as_chunks(), other.as_chunks());
    let all_equal = blocks
        .iter()
        .zip(other_blocks)
        .fold(rest.ct_eq(other_rest), |equal, (a, b)| {
            equal & u64::from_ne_bytes(*a).ct_eq(&u64::from_ne_bytes(*b))
        });
    one.len() == other.len() && bool::from(all_equal)
}
