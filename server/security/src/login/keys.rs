//! A provider's public keys, and the checks of a JWT against them.
//!
//! A token's header only selects among these keys. Its `jku`, `jwk` and `x5u` are never used.

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation};
use serde::Deserialize;
use serde_json::Value;

use super::claims::ProviderClaims;
use super::settings::ProviderSettings;
use super::{LoginError, signatures};

const RSA_ALGORITHMS: [Algorithm; 2] = [Algorithm::RS256, Algorithm::PS256];
const MIN_RSA_BYTES: usize = 2_048 / 8;
/// How far the provider's clock may differ, in seconds.
const MAX_SKEW_S: u64 = 60;
const NO_JWT: &str = "the token is no JWT, or is not signed with RS256, PS256 or ES256";

#[derive(Debug)]
struct ProviderKey {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl ProviderKey {
    /// Returns `None` for a key that verifies no supported signature.
    fn of(json: Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(json).ok()?;
        let usage = jwk.common.public_key_use.as_ref();
        if usage.is_some_and(|it| *it != PublicKeyUse::Signature) {
            return None;
        }
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let mut algorithms = match (&jwk.algorithm, key.kind()) {
            (_, DecodingKeyKind::RsaModulusExponent { n, .. }) if n.len() >= MIN_RSA_BYTES => {
                RSA_ALGORITHMS.to_vec()
            }
            (AlgorithmParameters::EllipticCurve(it), _) if it.curve == EllipticCurve::P256 => {
                vec![Algorithm::ES256]
            }
            _ => return None,
        };
        if let Some(only) = jwk.common.key_algorithm {
            algorithms.retain(|it| KeyAlgorithm::from(*it) == only);
        }
        (!algorithms.is_empty()).then_some(Self {
            id: jwk.common.key_id,
            algorithms,
            key,
        })
    }
}

/// The supported keys of a JWK set (RFC 7517).
#[derive(Debug)]
pub(super) struct ProviderKeys(Vec<ProviderKey>);

impl ProviderKeys {
    /// Reads each key by itself, so that an unsupported one does not spoil the others.
    pub(super) fn parse(json: &[u8]) -> Result<Self, &'static str> {
        #[derive(Deserialize)]
        struct KeyDocument {
            keys: Vec<Value>,
        }
        let set: KeyDocument =
            serde_json::from_slice(json).or(Err("the keys are not JSON with a list `keys`"))?;
        Ok(Self(Vec::from_iter(
            set.keys.into_iter().filter_map(ProviderKey::of),
        )))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the claims of a valid token, or `None` if the provider may have a newer key for it.
    pub(super) fn verify(
        &self,
        jwt: &str,
        provider: &ProviderSettings,
    ) -> Result<Option<ProviderClaims>, LoginError> {
        signatures::install();
        let header = jsonwebtoken::decode_header(jwt).map_err(|error| refusal(&error))?;
        if !RSA_ALGORITHMS.contains(&header.alg) && header.alg != Algorithm::ES256 {
            return Err(LoginError::unproven(NO_JWT));
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
        validation.set_audience(&[&provider.audience]);
        validation.validate_nbf = true;
        validation.leeway = MAX_SKEW_S;
        let is_candidate = |it: &&ProviderKey| {
            let has_id = header.kid.is_none() || it.id.is_none() || it.id == header.kid;
            has_id && it.algorithms.contains(&header.alg)
        };
        for candidate in self.0.iter().filter(is_candidate) {
            match jsonwebtoken::decode(jwt, &candidate.key, &validation) {
                Ok(token) => return check_parties(token.claims, provider).map(Some),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                Err(error) => return Err(refusal(&error)),
            }
        }
        Ok(None)
    }
}

/// Makes the checks that the library lacks. It would also accept a list of issuers.
fn check_parties(
    claims: ProviderClaims,
    provider: &ProviderSettings,
) -> Result<ProviderClaims, LoginError> {
    if claims.text("iss") != Some(&provider.issuer) {
        return Err(LoginError::unproven("the token has another issuer"));
    }
    if claims.text("sub").is_none_or(str::is_empty) {
        return Err(LoginError::unproven("the token's `sub` is empty"));
    }

    // Another application's token may list this cluster among its audiences.
    if claims.get("azp").is_some_and(|it| *it != provider.audience) {
        return Err(LoginError::unproven(
            "the token's `azp` names another application",
        ));
    }
    Ok(claims)
}

/// Returns the issuer that a token claims to have. It only chooses the keys.
pub(super) fn unverified_issuer(jwt: &str) -> Result<String, LoginError> {
    let claims = jsonwebtoken::dangerous::insecure_decode_claims::<ProviderClaims>(jwt);
    let claims = claims.map_err(|error| refusal(&error))?;
    let issuer = claims.text("iss").map(str::to_owned);
    issuer.ok_or_else(|| LoginError::unproven("the token's `iss` is missing or malformed"))
}

/// The library's own texts could quote the token.
fn refusal(error: &Error) -> LoginError {
    LoginError::unproven(match error.kind() {
        ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
            return LoginError::unproven(format!("the token's `{claim}` is missing or malformed"));
        }
        ErrorKind::ExpiredSignature => "the token has expired by this node's clock",
        ErrorKind::ImmatureSignature => "the token is not valid yet by this node's clock",
        ErrorKind::InvalidAudience => "the token has another audience than the node's -login file",
        _ => NO_JWT,
    })
}
