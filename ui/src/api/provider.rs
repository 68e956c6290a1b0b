//! A person's log-in at the identity provider: the authorization code flow with PKCE (RFC 7636).
//!
//! It runs in a tab of its own, at `ui/login`, so that the dashboard's tab keeps its drafts. The
//! node redeems the code. The other tabs find the token in local storage.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use conclave_shared::api::login::{
    DASHBOARD_REDIRECT, LoginOffer, LoginRequest, NONCE_PREFIX, PeopleLogin,
};
use gloo_net::http::Method;
use leptos::prelude::window;
use serde::Deserialize;

use super::{
    Login,
    http::{FetchRequest, page_origin},
};
use crate::{
    browser::{base, now_ms, random_text, sha256, store, stored},
    model::{
        access::is_private,
        address::{Address, escape},
        failure::{ApiError, UserMessage},
        login_attempts::{take_attempt, with_attempt},
    },
};

/// Local storage key of the log-ins that have begun.
const ATTEMPTS: &str = "conclave.login-attempts";
/// Longest wait for the node, which may send several requests to the provider, milliseconds.
const EXCHANGE_TIMEOUT_MS: u32 = 25_000;

/// The part of a `LoginGrant` that the page needs.
#[derive(Deserialize)]
struct GrantedToken {
    token: String,
}

/// The path of the page that logs in.
pub(crate) fn login_path() -> String {
    base() + DASHBOARD_REDIRECT
}

/// Asks the node for its identity provider for people; `None` if it has none.
///
/// # Errors
///
/// If there is no response, or the node cannot offer a log-in now.
pub(crate) async fn offer() -> Result<Option<PeopleLogin>, ApiError> {
    let request = FetchRequest::get("/api/login").trying(None);
    Ok(request.json::<LoginOffer>().await?.people)
}

/// Returns this dashboard's address as the node lists it. The provider returns to no other.
pub(crate) fn listed_address(people: &PeopleLogin) -> Option<&String> {
    let own = page_origin() + &base();
    let is_own = |listed: &&String| web_sys::Url::new(listed).is_ok_and(|url| url.href() == own);
    people.dashboards.iter().find(is_own)
}

/// Does the step that the page's query calls for. Returns the provider's address, at which the
/// log-in continues, or `None` once the token is stored.
///
/// # Errors
///
/// A message for the user.
pub(crate) async fn step() -> Result<Option<String>, UserMessage> {
    if !is_private(&page_origin()) {
        return Err("This page uses plain HTTP, so others could read the token.".into());
    }
    let people = offer().await.map_err(|why| why.message())?;
    let people = people.ok_or("This node has no identity provider for people.")?;
    let Some(listed) = listed_address(&people) else {
        let listed = people.dashboards.join(", ");
        return Err(format!("This address is not among the node's dashboards: {listed}").into());
    };
    let redirect_uri = listed.clone() + DASHBOARD_REDIRECT;
    let query = Address::parse("", &window().location().search().unwrap_or_default());
    if query.get("code").or(query.get("error")).is_some() {
        return finish(&query, redirect_uri).await.map(|()| None);
    }
    let address = begin(&people, &redirect_uri).await;
    Ok(Some(address.ok_or(
        "A log-in needs local storage, which this browser denies.",
    )?))
}

async fn begin(people: &PeopleLogin, redirect_uri: &str) -> Option<String> {
    let (state, verifier) = (random_text()?, random_text()?);
    let challenge = BASE64_URL_SAFE_NO_PAD.encode(sha256(&verifier).await?);
    let nonce = sha256(&(NONCE_PREFIX.to_owned() + &verifier)).await?;
    let kept = stored(ATTEMPTS).unwrap_or_default();
    store(
        ATTEMPTS,
        &with_attempt(&kept, &state, &verifier, now_ms() as u64),
    );
    stored(ATTEMPTS)?;
    let mut address = people.authorization_endpoint.clone();
    address.push(if address.contains('?') { '&' } else { '?' });
    address += "response_type=code&code_challenge_method=S256";
    for (name, value) in [
        ("client_id", people.client_id.as_str()),
        ("redirect_uri", redirect_uri),
        ("scope", &people.scopes.join(" ")),
        ("state", &state),
        ("nonce", &BASE64_URL_SAFE_NO_PAD.encode(nonce)),
        ("code_challenge", &challenge),
    ] {
        address += &format!("&{name}={}", escape(value));
    }
    Some(address)
}

async fn finish(query: &Address, redirect_uri: String) -> Result<(), UserMessage> {
    let (kept, state) = (stored(ATTEMPTS), query.get("state").unwrap_or_default());
    let (verifier, others) = take_attempt(&kept.unwrap_or_default(), state, now_ms() as u64);
    store(ATTEMPTS, &others);
    // Anybody can make a link to this page, so nothing of its query is used or shown without a known state.
    let verifier = verifier.ok_or(
        "This log-in was not started in this browser, was already used, or took over ten minutes.",
    )?;
    if let Some(error) = query.get("error") {
        let why = query.get("error_description").unwrap_or(error);
        return Err(format!("The identity provider refused the log-in: {why}").into());
    }
    let body = LoginRequest {
        jwt: None,
        code: query.get("code").map(str::to_owned),
        verifier: Some(verifier),
        redirect_uri: Some(redirect_uri),
    };
    let request = FetchRequest::new(Method::POST, "/api/login").trying(None);
    let request = request.timeout(EXCHANGE_TIMEOUT_MS).json_body(&body);
    let granted: GrantedToken = request.json().await.map_err(|why| why.message())?;
    Login::keep(&granted.token);
    Ok(())
}
