//! Redeems a person's authorization code: `OpenID` Connect's code flow with PKCE (RFC 7636).
//!
//! The nonce follows from the verifier, so the node keeps nothing between two requests, and any
//! node can finish a log-in.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use conclave_base::util::text::escape_controls;
use conclave_shared::MemberAddress;
use conclave_shared::api::login::{COMMAND_REDIRECT, DASHBOARD_REDIRECT, NONCE_PREFIX};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::calls::call;
use super::claims::ProviderClaims;
use super::provider::{DiscoveryDocument, IdentityProvider};
use super::{LoginError, command_redirect};

const JSON: &str = "application/json";

/// What a client has after the provider's redirect. It has no `Debug`, so that it reaches no log.
pub(super) struct CodeProof {
    pub(super) code: String,
    pub(super) verifier: String,
    pub(super) redirect_uri: String,
}

/// The response of a token endpoint, for a success or an error.
#[derive(Default, Deserialize)]
struct Redemption {
    id_token: Option<String>,
    access_token: Option<String>,
    error: Option<String>,
}

impl CodeProof {
    /// Checks the form of the verifier, and that the redirect address is one of this cluster.
    pub(super) fn check(
        &self,
        dashboards: &[String],
        members: &[MemberAddress],
    ) -> Result<(), LoginError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        if !(43..=128).contains(&self.verifier.len()) || !self.verifier.bytes().all(is_allowed) {
            let text = "`verifier` must be 43 to 128 characters from A-Z a-z 0-9 - . _ ~";
            return Err(LoginError::Invalid(text.to_owned()));
        }
        let dashboard = self.redirect_uri.strip_suffix(DASHBOARD_REDIRECT);
        let is_listed = dashboards.iter().any(|it| Some(it.as_str()) == dashboard);
        let addresses = dashboards.iter().chain(members.iter().map(|it| &it.http));
        let mut of_command = addresses.filter_map(|it| command_redirect(it));
        if !is_listed && !of_command.any(|it| it == self.redirect_uri) {
            return Err(LoginError::Invalid(format!(
                "`redirect_uri` must be one of the `dashboards` in the node's -login file followed \
                 by `{DASHBOARD_REDIRECT}`, or {COMMAND_REDIRECT}/HOST with the host of such a \
                 dashboard or of a member; conclave login takes HOST from --addr"
            )));
        }
        Ok(())
    }

    fn nonce(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{NONCE_PREFIX}{}", self.verifier)))
    }
}

impl IdentityProvider {
    /// Returns a person's verified claims. It asks userinfo if the ID token lacks one of `relevant`.
    pub(super) async fn identify_person(
        &self,
        proof: &CodeProof,
        relevant: &[&str],
    ) -> Result<ProviderClaims, LoginError> {
        let metadata = self.metadata().await?;
        let redemption = self.redeem(proof, &metadata.discovery).await?;
        let Some(id_token) = &redemption.id_token else {
            return Err(self.unavailable("it has sent no ID token"));
        };
        let mut claims = self.verify(id_token).await?;

        // Only the client that began this log-in has the verifier, even if the provider ignores PKCE.
        if claims.text("nonce") != Some(&proof.nonce()) {
            return Err(LoginError::unproven("the ID token has another nonce"));
        }

        if relevant.iter().any(|name| claims.get(name).is_none())
            && let Some(url) = &metadata.discovery.userinfo_endpoint
            && let Some(access_token) = &redemption.access_token
            && let Some(userinfo) = self.userinfo(url, access_token).await?
        {
            if userinfo.get("sub") != claims.get("sub") {
                return Err(LoginError::unproven("userinfo is about another subject"));
            }
            claims.fill_from(userinfo);
        }
        Ok(claims)
    }

    async fn redeem(
        &self,
        proof: &CodeProof,
        discovery: &DiscoveryDocument,
    ) -> Result<Redemption, LoginError> {
        let _waiting = self.begin_wait()?;
        let secret = self.client_secret().await;
        let secret =
            secret.map_err(|_cause| self.unavailable("`client-secret-file` is unreadable"))?;
        let client_id = self.settings.audience.as_str();
        let mut request = Request::post(&discovery.token_endpoint)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, JSON);
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", &proof.code),
            ("code_verifier", &proof.verifier),
            ("redirect_uri", &proof.redirect_uri),
        ];
        match secret.as_deref() {
            None => fields.push(("client_id", client_id)),
            Some(secret) if takes_secret_only_in_form(discovery) => {
                fields.extend([("client_id", client_id), ("client_secret", secret)]);
            }
            Some(secret) => request = request.header(AUTHORIZATION, basic(client_id, secret)),
        }
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();
        let response = call(&self.settings, request, form).await;
        let (status, json) = response.map_err(|reason| self.unavailable(&reason))?;
        let redemption: Redemption = serde_json::from_slice(&json).unwrap_or_default();
        match redemption.error.as_deref() {
            None if status == StatusCode::OK => Ok(redemption),
            None => Err(self.unavailable(&format!("it has answered with the status {status}"))),
            Some("invalid_grant") => Err(LoginError::unproven(
                "the provider does not accept the code, which may be used or expired; log in again",
            )),
            Some(error) => Err(self.unavailable(&format!(
                "it has answered `{:.64}`; an operator must check `client-id` and the client secret",
                escape_controls(error)
            ))),
        }
    }

    /// Returns `None` if the provider gives this client no userinfo. Any other failure is an error,
    /// or else a person's name and permissions would depend on luck.
    async fn userinfo(&self, url: &str, token: &str) -> Result<Option<ProviderClaims>, LoginError> {
        let _waiting = self.begin_wait()?;
        let request = Request::get(url)
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .header(ACCEPT, JSON);
        let response = call(&self.settings, request, String::new()).await;
        match response.map_err(|reason| self.unavailable(&reason))? {
            (StatusCode::OK, json) => serde_json::from_slice(&json)
                .map_err(|_quoting| self.unavailable("its userinfo is no JSON object")),
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Ok(None),
            (status, _) => Err(self.unavailable(&format!("its userinfo has the status {status}"))),
        }
    }
}

fn takes_secret_only_in_form(discovery: &DiscoveryDocument) -> bool {
    let methods = || {
        discovery
            .token_endpoint_auth_methods_supported
            .iter()
            .flatten()
    };
    let offers = |method: &str| methods().any(|it| it == method);
    offers("client_secret_post") && !offers("client_secret_basic")
}

/// Both parts are encoded as in a form (RFC 6749, section 2.3.1).
fn basic(client_id: &str, secret: &str) -> String {
    let encoded = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
    let pair = format!("{}:{}", encoded(client_id), encoded(secret));
    format!("Basic {}", BASE64_STANDARD.encode(pair))
}
