//! Sends the requests of `object_store` with the server's HTTP client.
//!
//! A response that reports an error becomes a `RequestFault` here, and its body never reaches the
//! library.

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use http_body::Frame;
use http_body_util::StreamBody;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;

use super::error::{ErrorResponse, RequestFault};
use super::xml::{is_cut_without_token, with_plain_names_only};
use crate::outbound::{ResponseChunks, ServerUrl, WebClient, WebFault, read_at_most};

/// Maximum size of a response that is no object. It fits a page of 1,000 long, escaped names.
const RESPONSE_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct BucketConnector(pub(super) WebClient);

impl HttpConnector for BucketConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allow_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        Ok(HttpClient::new(BucketTransport {
            client: self.0.clone(),
            allows_http: allow_http.as_deref() == Some("true"),
        }))
    }
}

/// The client of one service.
#[derive(Debug)]
struct BucketTransport {
    client: WebClient,
    /// False for the token service, because its requests contain the token itself.
    allows_http: bool,
}

#[async_trait]
impl HttpService for BucketTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.respond(request).await.map_err(HttpError::from)
    }
}

impl BucketTransport {
    async fn respond(&self, request: HttpRequest) -> Result<HttpResponse, RequestFault> {
        let server = ServerUrl::of(request.uri()).ok_or(RequestFault::Invalid)?;
        if !server.is_https && !self.allows_http {
            let server = server.to_string();
            return Err(RequestFault::NeedsHttps { server });
        }
        // Requests for credentials have no signature, and so no date.
        let reads = request.method() == Method::GET && request.headers().contains_key("x-amz-date");
        let is_listing = reads && request.uri().query().is_some();

        let (head, chunks) = Box::pin(self.client.send(request)).await?;
        if !head.status.is_success() {
            let body = text_of(chunks).await.unwrap_or_default();
            let region = head.headers.get("x-amz-bucket-region");
            let region = region.and_then(|value| value.to_str().ok());
            let response = ErrorResponse::new(head.status, region, &body);
            return Err(RequestFault::Refused(Box::new(response)));
        }
        let body = if is_listing {
            let listing = text_of(chunks).await?;
            // The library would take any other page for an empty listing.
            if !listing.contains("ListBucketResult") {
                return Err(RequestFault::Invalid);
            }
            // The library would take this page for the last one.
            if is_cut_without_token(&listing) {
                return Err(RequestFault::CutListing);
            }
            with_plain_names_only(&listing).into()
        } else if reads {
            streamed(chunks)
        } else {
            text_of(chunks).await?.into()
        };
        Ok(HttpResponse::from_parts(head, body))
    }
}

async fn text_of(chunks: ResponseChunks<WebFault>) -> Result<String, RequestFault> {
    let bytes = read_at_most(chunks, RESPONSE_BYTES).await?;
    let bytes = bytes.ok_or(RequestFault::Invalid)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn streamed(chunks: ResponseChunks<WebFault>) -> HttpResponseBody {
    // The library's body must be `Sync`.
    let chunks = Mutex::new(chunks);
    let chunks = stream::poll_fn(move |cx| chunks.lock().poll_next_unpin(cx));
    let frames = chunks
        .map_ok(Frame::data)
        .map_err(RequestFault::from)
        .map_err(HttpError::from);
    HttpResponseBody::new(StreamBody::new(frames))
}
