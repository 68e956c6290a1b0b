//! Signs and verifies access tokens. Tokens are not stored, so any node can verify one without a
//! leader.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use conclave_shared::api::access::{Permission, REVOCATION_KEYS, TOKEN_PREFIX, TokenClaims};
use ring::hmac;
use subtle::ConstantTimeEq as _;

const MALFORMED: &str =
    "the token is invalid: it is incomplete, or was not made by conclave token create";
const TOKEN_BYTES: usize = 4 << 10;
/// Longest name of a token.
pub const TOKEN_NAME_BYTES: usize = 32;
const PERMISSIONS: usize = 32;
/// The token name used by nodes and tools that have the secret. It cannot be revoked, so an
/// operator is never locked out.
const ROOT: &str = "root";

/// Checks a token name that a user chose.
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

/// Returns whether claims are within the limits of [`TokenKey::sign`], which no key affects.
#[must_use]
pub fn fits_in_token(claims: &TokenClaims) -> bool {
    TokenKey::derive(&[], std::iter::empty())
        .sign(claims)
        .is_ok()
}

/// Returns the key that marks a token name as revoked. While it exists, all tokens with that name
/// are refused.
#[must_use]
pub fn revocation_key(name: &str) -> String {
    format!("{REVOCATION_KEYS}{name}")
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
    pub claims: TokenClaims,
    /// `None` for `root`, which cannot be revoked.
    pub revocation_key: Option<String>,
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
        if count > PERMISSIONS {
            return Err(format!(
                "the token would have {count} permissions; the limit is {PERMISSIONS}"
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
        VerifiedToken::of_signed(&json)
    }
}

impl VerifiedToken {
    /// Parses claims whose signature has been checked.
    pub(super) fn of_signed(json: &[u8]) -> Result<Self, &'static str> {
        let claims: TokenClaims = serde_json::from_slice(json).or(Err(
            "the token is invalid: it has a field or permission that this version does not support",
        ))?;
        let is_root = claims.name == ROOT;
        if claims.allow.len() > PERMISSIONS || !(is_root || token_name(&claims.name).is_ok()) {
            return Err(MALFORMED);
        }
        Ok(Self {
            revocation_key: (!is_root).then(|| revocation_key(&claims.name)),
            issuers_expire: None,
            noted_minute: AtomicU64::default(),
            claims,
        })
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
