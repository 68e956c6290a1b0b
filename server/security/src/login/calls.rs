//! One HTTPS request to an identity provider, with its limits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime;
use http::header::ACCEPT;
use http::request::Builder;
use http::{Request, StatusCode};
use http_body_util::Full;

use super::settings::ProviderSettings;
use crate::outbound::{ProgressWatch, ServerUrl, WebClient, WebFault, read_at_most};

/// Limit of a whole call.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES: usize = 1 << 20;

/// Returns the status and the body of the response. A redirect is not followed.
pub(super) async fn call(
    provider: &ProviderSettings,
    request: Builder,
    body: String,
) -> Result<(StatusCode, Vec<u8>), String> {
    let request = request.body(Full::new(Bytes::from(body)));
    let request = request.or(Err("it has sent a malformed address or token"))?;
    let server = ServerUrl::of(request.uri()).filter(|it| it.is_https);
    let server = server.ok_or("it has named an address without https://")?;
    let client = WebClient {
        bundle: provider.ca_file.clone(),
        watch: ProgressWatch {
            limit: CALL_TIMEOUT,
            report: Arc::new(|| {}),
        },
    };
    let exchange = Box::pin(async {
        let (head, chunks) = client.send(request).await?;
        Ok((head.status, read_at_most(chunks, RESPONSE_BYTES).await?))
    });
    let stalled = || WebFault::Stalled {
        server: server.to_string(),
        limit: CALL_TIMEOUT,
    };
    let response = runtime::timeout(CALL_TIMEOUT, exchange).await;
    match response.unwrap_or_else(|_elapsed| Err(stalled())) {
        Ok((status, Some(body))) => Ok((status, body)),
        Ok((_, None)) => Err(format!("the response of {server} is larger than 1 MiB")),
        Err(fault @ WebFault::UnknownAuthority { .. }) => Err(format!("{fault}; set `ca-file`")),
        Err(fault) => Err(fault.to_string()),
    }
}

/// Returns a public document.
pub(super) async fn get(provider: &ProviderSettings, url: &str) -> Result<Vec<u8>, String> {
    // Kubernetes refuses to send its keys as `application/json`.
    let request = Request::get(url).header(ACCEPT, "*/*");
    match call(provider, request, String::new()).await? {
        (StatusCode::OK, body) => Ok(body),
        (status, _) => Err(format!("{url:.200} has answered with the status {status}")),
    }
}
