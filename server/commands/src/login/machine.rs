//! A machine's log-in with a JWT, once or for as long as the command runs.
//!
//! The user names the audience. A server that could choose it would get a JWT for another service.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::platform::signals;
use conclave_base::runtime::clock;
use conclave_security::outbound::{ProgressWatch, WebClient, WebFault, read_at_most};
use conclave_security::security::read_text;
use conclave_shared::api::login::{LoginGrant, LoginRequest};
use conclave_shared::text::decode;
use http::Request;
use http::header::{ACCEPT, AUTHORIZATION};
use http_body_util::Empty;
use serde::Deserialize;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use url::Url;

use super::destination::TokenDestination;
use super::exchange::LoginClient;
use crate::credentials::authorities;
use crate::say;
use crate::tool::{Status, ToolError};

/// Most bytes that are read from standard input, or from GitHub.
const MAX_JWT_BYTES: usize = 1 << 20;
/// Shortest and longest pause after a renewal has failed.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(10));

pub(super) enum JwtSource {
    File(PathBuf),
    StandardInput,
    /// The runner's address for tokens, with the audience, and the job's credential for it.
    GitHub {
        url: String,
        bearer: String,
    },
}

impl JwtSource {
    pub(super) fn file(path: PathBuf) -> Result<Self, ToolError> {
        // A message about the missing file would repeat the JWT.
        if path.to_str().is_some_and(|it| is_jwt(it.trim())) && !path.exists() {
            let text = "--jwt takes the name of a file, not the JWT: pipe the JWT into --jwt -";
            return Err(ToolError::new(Status::Usage, text));
        }
        Ok(if path == Path::new("-") {
            Self::StandardInput
        } else {
            Self::File(path)
        })
    }

    #[expect(clippy::disallowed_methods, reason = "GitHub's variables are no flags")]
    pub(super) fn github(audience: &str) -> Result<Self, ToolError> {
        let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
        let url = variable("ACTIONS_ID_TOKEN_REQUEST_URL").and_then(|it| Url::parse(&it).ok());
        let Some((mut url, bearer)) = url.zip(variable("ACTIONS_ID_TOKEN_REQUEST_TOKEN")) else {
            let text = "--github needs ACTIONS_ID_TOKEN_REQUEST_URL and ACTIONS_ID_TOKEN_REQUEST_TOKEN: \
                        give the job of GitHub Actions the permission `id-token: write`";
            return Err(ToolError::new(Status::Usage, text));
        };
        url.query_pairs_mut().append_pair("audience", audience);
        Ok(Self::GitHub {
            url: url.into(),
            bearer,
        })
    }

    /// Returns true for a pipe, which gives its JWT only once.
    fn is_pipe(&self) -> bool {
        match self {
            Self::File(path) => path.exists() && !path.is_file(),
            Self::StandardInput => true,
            Self::GitHub { .. } => false,
        }
    }

    async fn read(&self, client: &LoginClient) -> Result<String, ToolError> {
        let (origin, text) = match self {
            Self::File(path) => {
                let text = read_text(path).map_err(|error| ToolError::reading(path, &error))?;
                (format!("`{}`", path.display()), text)
            }
            Self::StandardInput => {
                let text =
                    read_input().map_err(|error| ToolError::reading(Path::new("-"), &error))?;
                ("standard input".to_owned(), text)
            }
            Self::GitHub { url, bearer } => {
                let attempt = async || ask_github(url, bearer, client.attempt_timeout()).await;
                (
                    "GitHub's response".to_owned(),
                    client.repeat(attempt).await?,
                )
            }
        };
        // A mistaken file may hold a secret, which must not leave the machine.
        if !is_jwt(text.trim()) {
            let text = format!("{origin} must contain one JWT, and nothing else");
            return Err(ToolError::new(Status::Data, text));
        }
        Ok(text.trim().to_owned())
    }
}

/// Returns true for text in the shape of a signed JWT. Only a node reads it.
fn is_jwt(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.=".contains(&byte);
    text.starts_with('e')
        && text.split('.').count() == 3
        && text.len() > 64
        && text.bytes().all(is_allowed)
}

fn read_input() -> io::Result<String> {
    let mut bytes = Vec::new();
    io::stdin()
        .take(MAX_JWT_BYTES as u64)
        .read_to_end(&mut bytes)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.to_string())
}

#[derive(Deserialize)]
struct GitHubJwt {
    value: String,
}

async fn ask_github(url: &str, bearer: &str, limit: Duration) -> Result<String, ToolError> {
    let failed =
        |status, reason: &str| ToolError::new(status, format!("GitHub gave no JWT: {reason}"));
    let request = Request::get(url)
        .header(AUTHORIZATION, format!("Bearer {}", bearer.trim()))
        .header(ACCEPT, "application/json")
        .body(Empty::<Bytes>::new())
        .map_err(|error| failed(Status::Usage, &error.to_string()))?;
    let web = WebClient {
        bundle: authorities(None).ok(),
        watch: ProgressWatch {
            limit,
            report: Arc::new(|| ()),
        },
    };
    let response = timeout(limit, async {
        let (head, chunks) = Box::pin(web.send(request)).await?;
        Ok::<_, WebFault>((head.status, read_at_most(chunks, MAX_JWT_BYTES).await?))
    });
    let (status, body) = response
        .await
        .map_err(|_elapsed| failed(Status::Unavailable, "no response in time"))?
        .map_err(|fault| failed(Status::Unavailable, &fault.to_string()))?;
    if !status.is_success() {
        let is_passing = status.is_server_error() || status.as_u16() == 429;
        let kind = if is_passing {
            Status::Unavailable
        } else {
            Status::Denied
        };
        return Err(failed(kind, &format!("it returned {status}")));
    }
    let jwt = body.and_then(|body| serde_json::from_slice::<GitHubJwt>(&body).ok());
    jwt.map(|jwt| jwt.value)
        .ok_or_else(|| failed(Status::Data, "its response has no `value`"))
}

pub(super) async fn log_in(
    client: &LoginClient,
    source: &JwtSource,
) -> Result<LoginGrant, ToolError> {
    let proof = LoginRequest {
        jwt: Some(Box::pin(source.read(client)).await?),
        ..LoginRequest::default()
    };
    client.repeat(async || client.exchange(&proof).await).await
}

/// Keeps the destination's token valid until a signal comes.
///
/// # Errors
///
/// The first log-in fails, or a later one is refused after the last token has expired.
pub(super) async fn keep(
    client: &LoginClient,
    source: &JwtSource,
    destination: &TokenDestination,
) -> Result<(), ToolError> {
    if source.is_pipe() || matches!(destination, TokenDestination::StandardOutput) {
        let text =
            "--keep reads the JWT and writes the token again, so --jwt and --out must be files";
        return Err(ToolError::new(Status::Usage, text));
    }
    let stop = CancellationToken::new();
    let _signals = signals::watch(stop.clone()).map_err(ToolError::system)?;
    let renew = async || {
        let grant = log_in(client, source).await?;
        destination.save(&grant)?;
        Ok(Duration::from_secs(grant.expires_in))
    };
    let renewals = Box::pin(renew_at_half_life(renew));
    stop.run_until_cancelled(renewals).await.unwrap_or(Ok(()))
}

/// Calls `renew`, which returns the new token's lifetime. Returns only with an error.
async fn renew_at_half_life(
    renew: impl AsyncFn() -> Result<Duration, ToolError>,
) -> Result<(), ToolError> {
    let mut lifetime = renew().await?;
    loop {
        let renewed_at = clock::now();
        sleep((lifetime / 2).max(RETRY_DELAYS.0)).await;
        lifetime = loop {
            let error = match renew().await {
                Ok(lifetime) => break lifetime,
                Err(error) => error,
            };
            // An outage ends by itself. Anything else needs a person, who notices an exit.
            if error.status != Status::Unavailable && clock::since(renewed_at) >= lifetime {
                return Err(error);
            }
            say(&format!(
                "warning: cannot renew the token, and will try again: {error}"
            ));
            sleep((lifetime / 10).clamp(RETRY_DELAYS.0, RETRY_DELAYS.1)).await;
        };
    }
}
