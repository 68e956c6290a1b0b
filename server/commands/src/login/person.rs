//! A person's log-in: the authorization code flow of `OpenID Connect`, with PKCE (RFC 7636).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conclave_shared::api::login::{LoginGrant, LoginRequest, NONCE_PREFIX, PeopleLogin};
use sha2::{Digest as _, Sha256};
use url::Url;

use super::callback::CodeReceiver;
use super::exchange::LoginClient;
use crate::say;
use crate::tool::{Status, ToolError};

pub(super) async fn log_in(client: &LoginClient) -> Result<LoginGrant, ToolError> {
    // A request can change the order of the addresses.
    let redirect = client.redirect()?;
    let offer = client.repeat(async || client.offer().await).await?;
    let provider = offer.people.ok_or_else(|| {
        let text = "the node has no identity provider for people: start it with -login FILE, \
                    or log in with --jwt or --github";
        ToolError::new(Status::Denied, text)
    })?;
    let (state, verifier) = (random_text(), random_text());
    let url = authorization_url(&provider, &redirect, &state, &verifier)?;
    let receiver = CodeReceiver::start(&redirect, &state).await;
    say(&format!(
        "open this address in a browser:\n\n{url}\n\n\
         If the browser then cannot load {redirect}, paste its whole address here."
    ));
    let proof = LoginRequest {
        code: Some(receiver.code().await?),
        verifier: Some(verifier),
        redirect_uri: Some(redirect),
        jwt: None,
    };
    client.exchange(&proof).await
}

fn random_text() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

fn digest(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

fn authorization_url(
    provider: &PeopleLogin,
    redirect: &str,
    state: &str,
    verifier: &str,
) -> Result<Url, ToolError> {
    let url = Url::parse(&provider.authorization_endpoint).ok();
    let mut url = url.filter(|url| url.scheme() == "https").ok_or_else(|| {
        let text = "the provider's authorization endpoint is not an https:// address";
        ToolError::new(Status::Data, text)
    })?;
    url.query_pairs_mut()
        .append_pair("response_type", "code")
        .append_pair("client_id", &provider.client_id)
        .append_pair("redirect_uri", redirect)
        .append_pair("scope", &provider.scopes.join(" "))
        .append_pair("state", state)
        .append_pair("nonce", &digest(&format!("{NONCE_PREFIX}{verifier}")))
        .append_pair("code_challenge", &digest(verifier))
        .append_pair("code_challenge_method", "S256");
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url_at(endpoint: &str) -> Result<Url, ToolError> {
        let provider = PeopleLogin {
            provider: "company".to_owned(),
            authorization_endpoint: endpoint.to_owned(),
            client_id: "a&b".to_owned(),
            scopes: vec!["openid".to_owned()],
            dashboards: Vec::new(),
        };
        authorization_url(&provider, "http://localhost/", "state", "the-verifier")
    }

    #[test]
    fn the_address_keeps_the_query_of_the_endpoint_and_hides_the_verifier() {
        let url = url_at("https://id.example.com/auth?p=1").unwrap();
        let query = url.query().unwrap();
        assert!(
            query.starts_with("p=1&response_type=code&client_id=a%26b&"),
            "{url}"
        );
        assert!(!query.contains("the-verifier"), "{url}");
        assert!(url_at("http://id.example.com/auth").is_err());
    }
}
