//! Event streams that open before the node can serve them.
//!
//! A browser's `EventSource` never reconnects after a status other than 200 (HTML, "Server-sent
//! events", processing model). So a request for `text/event-stream` gets a 200 even while the node
//! is starting or has no leader. The stream carries comments until the real stream is ready. A
//! later error closes it; the client then reconnects and gets the error status.

use std::pin::Pin;
use std::time::Duration;

use axum::response::Response;
use bytes::{Bytes, BytesMut};
use conclave_base::runtime::clock;
use conclave_shared::ErrorCode;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use http::HeaderMap;
use http::header::ACCEPT;
use tokio::time::Instant;

use super::error::Failure;
use super::sse;
use crate::serving::Edge;

const EVENT_STREAM: &str = "text/event-stream";
/// While a leader is known, how long to wait for a possible error status before responding 200.
const STATUS_WAIT: Duration = Duration::from_secs(1);
/// The refusals of a node that is stopping or has diverged, and of a stream that requires a leader.
const TEMPORARY: [ErrorCode; 4] = [
    ErrorCode::Diverged,
    ErrorCode::Draining,
    ErrorCode::NoLeader,
    ErrorCode::Starting,
];

/// How to respond to a stream request while the node is starting or has no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitPolicy {
    /// Wait briefly, then respond with an error status.
    Short,
    /// Respond 200 at once, and send comments until the stream is ready.
    Long,
}

impl WaitPolicy {
    /// Returns how long a stream waits for a node that is starting; `None` is without a limit.
    pub(crate) fn limit(self, edge: &Edge) -> Option<Duration> {
        (self == Self::Short).then(|| edge.options().starting_wait)
    }

    pub(crate) fn of(headers: &HeaderMap) -> Self {
        if names_event_stream(headers) {
            Self::Long
        } else {
            Self::Short
        }
    }

    /// Responds with the result of `open`, or with a placeholder stream that continues with that
    /// result. With [`Long`](Self::Long), `open` itself must wait indefinitely for a node and a
    /// leader, unless the stream requires a leader.
    pub(crate) async fn answer(
        self,
        edge: Edge,
        open: impl Future<Output = Result<Response, Failure>> + Send + 'static,
    ) -> Result<Response, Failure> {
        if self == Self::Short {
            return open.await;
        }
        let status_within = match edge.waits_for() {
            None => STATUS_WAIT,
            Some(_) => Duration::ZERO,
        };
        let mut open: OpenFuture = Box::pin(open);
        match tokio::time::timeout(status_within, &mut open).await {
            // A 200 keeps the client reconnecting, to this node or another.
            Ok(Err(failure)) if TEMPORARY.contains(&failure.code()) => {
                Ok(sse::response(stream::iter([comment(failure.detail())])))
            }
            Ok(answer) => answer,
            Err(_elapsed) => Ok(sse::response(wait(edge, open))),
        }
    }
}

/// Returns whether `Accept` explicitly lists `text/event-stream`. Wildcards such as `*/*` and
/// entries with `q=0` do not count (RFC 9110 §12.4.2, §12.5.1).
pub(crate) fn names_event_stream(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(ACCEPT).iter();
    let mut types = lines
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','));
    types.any(|one| {
        let mut parts = one.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        name.eq_ignore_ascii_case(EVENT_STREAM) && !parts.any(is_quality_zero)
    })
}

fn is_quality_zero(parameter: &str) -> bool {
    let Some((name, value)) = parameter.split_once('=') else {
        return false;
    };
    let is_zero = |value: &str| {
        value.starts_with('0') && value.bytes().all(|byte| matches!(byte, b'0' | b'.'))
    };
    name.trim().eq_ignore_ascii_case("q") && is_zero(value.trim())
}

type OpenFuture = Pin<Box<dyn Future<Output = Result<Response, Failure>> + Send>>;

enum WaitStage {
    Begun(OpenFuture),
    Waiting(OpenFuture),
    Over,
}

/// Sends comments until `open` completes, then its result. Stops waiting when the node stops or
/// after [`HttpOptions::stream_wait`](crate::serving::HttpOptions::stream_wait).
fn wait(edge: Edge, open: OpenFuture) -> impl Stream<Item = Bytes> + Send {
    let until = Instant::from_std(clock::now()) + edge.options().stream_wait;
    let parts = stream::unfold(
        (edge, WaitStage::Begun(open)),
        move |(edge, stage)| async move {
            let (part, stage) = next(&edge, until, stage).await?;
            Some((part, (edge, stage)))
        },
    );
    parts.flatten()
}

async fn next(
    edge: &Edge,
    until: Instant,
    stage: WaitStage,
) -> Option<(BoxStream<'static, Bytes>, WaitStage)> {
    let mut open = match stage {
        // Send the first bytes immediately, so that the client sees the stream as open.
        WaitStage::Begun(open) => return Some((waits(edge), WaitStage::Waiting(open))),
        WaitStage::Waiting(open) => open,
        WaitStage::Over => return None,
    };
    tokio::select! {
        biased;
        answer = &mut open => {
            let rest = match answer {
                Ok(response) => {
                    let pieces = response.into_body().into_data_stream();
                    pieces.filter_map(async |piece| piece.ok()).boxed()
                }
                Err(failure) => {
                    edge.record_stream_refusal(failure.code());
                    only(comment(failure.detail()))
                }
            };
            Some((rest, WaitStage::Over))
        }
        () = edge.draining() => None,
        () = tokio::time::sleep_until(until) => None,
        () = tokio::time::sleep(edge.options().stream_comment) => Some((waits(edge), WaitStage::Waiting(open))),
    }
}

fn waits(edge: &Edge) -> BoxStream<'static, Bytes> {
    let reason = edge.waits_for();
    only(comment(
        reason.as_deref().unwrap_or("waiting for the leader"),
    ))
}

fn only(piece: Bytes) -> BoxStream<'static, Bytes> {
    stream::iter([piece]).boxed()
}

/// Returns a comment, which is visible in curl but ignored by an `EventSource`.
fn comment(text: &str) -> Bytes {
    let mut out = BytesMut::from(sse::RETRY);
    sse::comment(&mut out, text);
    out.freeze()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use http_body_util::BodyExt as _;
    use tokio::sync::oneshot;

    use super::*;
    use crate::gateway::Caller;
    use crate::serving::HttpOptions;

    fn accept(lines: &[&str]) -> HeaderMap {
        let lines = lines.iter().map(|line| (ACCEPT, line.parse().unwrap()));
        lines.collect()
    }

    #[test]
    fn an_event_stream_is_named_by_its_type_alone() {
        for lines in [
            &["text/event-stream"][..],
            &["TEXT/Event-Stream"],
            &["application/json, text/event-stream;q=0.5"],
            &["text/event-stream;charset=utf-8; q=0.001, */*"],
            &["*/*", "text/event-stream"],
        ] {
            assert!(names_event_stream(&accept(lines)), "{lines:?}");
        }
        for lines in [
            &[][..],
            &["*/*"],
            &["text/*"],
            &["text/event-streams"],
            &["text/event-stream;q=0"],
            &["application/json, text/event-stream ; Q = 0.000, */*"],
            &["text/html;x=text/event-stream"],
        ] {
            assert!(!names_event_stream(&accept(lines)), "{lines:?}");
        }
    }

    /// Returns the next chunk of the body as text; `None` at the end.
    async fn piece(body: &mut Body) -> Option<String> {
        let frame = body.frame().await?.unwrap();
        let bytes = frame.into_data().unwrap();
        Some(String::from_utf8(bytes.to_vec()).unwrap())
    }

    fn edge(stream_wait: Duration) -> Edge {
        let options = HttpOptions {
            stream_wait,
            stream_comment: Duration::from_millis(20),
            ..HttpOptions::default()
        };
        let edge = Edge::new(options, "localhost:11000");
        edge.set_starting("waiting for\nnode1");
        edge
    }

    #[tokio::test]
    async fn comments_come_until_the_stream_can_begin() {
        let (ready, opened) = oneshot::channel::<()>();
        let open = async move {
            opened.await.unwrap();
            Ok(Response::new(Body::from("event: hello\ndata: {}\n\n")))
        };
        let edge = edge(Duration::from_secs(60));
        let response = WaitPolicy::Long.answer(edge, open).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(
            response.headers()["content-type"],
            format!("{EVENT_STREAM}; charset=utf-8")
        );
        let mut body = response.into_body();
        for _ in 0..4 {
            let comment = piece(&mut body).await;
            assert_eq!(comment.unwrap(), "retry: 1000\n\n: waiting for node1\n\n");
        }
        ready.send(()).unwrap();
        let rest = body.collect().await.unwrap().to_bytes();
        assert!(rest.ends_with(b"event: hello\ndata: {}\n\n"), "{rest:?}");
    }

    #[tokio::test]
    async fn an_early_refusal_is_the_status_and_a_late_one_ends_the_stream() {
        let refuse = async || Err(Failure::new(ErrorCode::RevisionGone, "too old"));
        let edge = edge(Duration::from_secs(60));
        let early = WaitPolicy::Long.answer(edge.clone(), refuse()).await;
        assert_eq!(early.unwrap_err().code(), ErrorCode::RevisionGone);
        let late = async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            refuse().await
        };
        let response = WaitPolicy::Long.answer(edge, late).await.unwrap();
        let all = response.into_body().collect().await.unwrap().to_bytes();
        assert!(all.ends_with(b"\n\n: too old\n\n"), "{all:?}");
    }

    #[tokio::test]
    async fn a_late_refusal_of_access_is_counted() {
        let caller = Caller::open([127, 0, 0, 1].into(), false);
        let edge = edge(Duration::from_secs(60)).with_caller(caller, &http::Request::new(()));
        let (refuse, refused) = oneshot::channel::<()>();
        let open = async move {
            refused.await.unwrap();
            Err(Failure::new(ErrorCode::Unauthenticated, "revoked"))
        };
        let response = WaitPolicy::Long.answer(edge.clone(), open).await.unwrap();
        refuse.send(()).unwrap();
        response.into_body().collect().await.unwrap();
        let metrics = edge.metrics_text().unwrap();
        let counted = r#"conclave_refused_total{code="unauthenticated"} 1"#;
        assert!(metrics.contains(counted), "{metrics}");
    }

    #[tokio::test]
    async fn no_stream_waits_for_ever_nor_for_a_node_that_stops() {
        let brief = Duration::from_millis(30);
        for (longest, stops) in [(brief, false), (Duration::from_secs(3_600), true)] {
            let (edge, open) = (edge(longest), std::future::pending());
            let response = WaitPolicy::Long.answer(edge.clone(), open).await.unwrap();
            if stops {
                edge.drain();
            }
            let all = response.into_body().collect();
            let all = tokio::time::timeout(Duration::from_secs(30), all).await;
            assert!(!all.unwrap().unwrap().to_bytes().is_empty());
        }
    }
}
