//! One event stream connection. It passes messages to the live view, which decides when to
//! reconnect.

use conclave_shared::Problem;
use conclave_shared::sse::{SseMessage, SseParser};
use gloo_net::http::Response;
use web_sys::AbortSignal;

use super::{
    Live, Login,
    http::{FetchRequest, UNAUTHORIZED},
    transfer::read_pieces,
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
    let mut parser = SseParser::default();
    read_pieces(response, &mut |piece| parser.push(piece).map(&take).is_ok()).await;
}
