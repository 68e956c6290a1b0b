//! One event stream connection. It passes messages to the live view, which decides when to
//! reconnect.

use conclave_shared::Problem;
use conclave_shared::sse::{SseMessage, SseParser};
use gloo_net::http::Response;
use wasm_bindgen::JsCast;
use web_sys::{AbortSignal, ReadableStreamDefaultReader};

use super::{
    Live, Login,
    http::{FetchRequest, UNAUTHORIZED},
};
use crate::model::live::resume::Hangup;

/// HTTP status returned for a resume point that is too old.
const GONE: u16 = 410;
const FORBIDDEN: u16 = 403;

/// Opens the stream at `target` and reads until the stream ends or is aborted.
pub(crate) async fn listen(live: Live, number: u64, target: String, signal: AbortSignal) {
    if Login::of_tab().is_needed() {
        return live.ended(number, Hangup::Refused(UNAUTHORIZED));
    }
    let request = FetchRequest::get(target).header("accept", "text/event-stream");
    let end = match request.start(&signal).await {
        Ok(response) if is_stream(&response) => {
            read(&response, |messages| live.received(number, messages)).await;
            Hangup::Broken
        }
        Ok(response) if response.status() == GONE => {
            let body = response.binary().await.unwrap_or_default();
            let problem = serde_json::from_slice::<Problem>(&body);
            Hangup::Gone(problem.ok().and_then(|problem| problem.oldest))
        }
        Ok(response) if response.status() == FORBIDDEN => {
            // The node may have been secured since this page was loaded over plain HTTP.
            Login::of_tab().recheck();
            Hangup::Refused(FORBIDDEN)
        }
        Ok(response) => Hangup::Refused(response.status()),
        Err(_) => Hangup::Broken,
    };
    live.ended(number, end);
}

fn is_stream(response: &Response) -> bool {
    let kind = response.headers().get("content-type").unwrap_or_default();
    response.status() == 200 && kind.starts_with("text/event-stream")
}

/// Passes messages to `take` until the stream ends, breaks or is malformed.
async fn read(response: &Response, take: impl Fn(Vec<SseMessage>)) {
    let Some(body) = response.body() else { return };
    let reader: ReadableStreamDefaultReader = body.get_reader().unchecked_into();
    let mut parser = SseParser::default();
    while let Ok(piece) = reader.read().await {
        let Some(bytes) = bytes_of(&piece) else {
            return;
        };
        match parser.push(&bytes) {
            Ok(messages) => take(messages),
            Err(_) => return,
        }
    }
}

/// Extracts the chunk from a stream reader's result; `None` at the end of the stream.
fn bytes_of(piece: &wasm_bindgen::JsValue) -> Option<Vec<u8>> {
    let value = js_sys::Reflect::get(piece, &"value".into()).ok()?;
    let bytes = value.dyn_ref::<js_sys::Uint8Array>()?;
    Some(bytes.to_vec())
}
