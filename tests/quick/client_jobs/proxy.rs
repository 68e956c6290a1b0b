//! A proxy that records requests, delays them, breaks off listings, and answers chosen requests with
//! an error of the API.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{TestNode, wait_for};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex as AsyncMutex;

/// An HTTP status and an error code. With a 429 or 503, a client would turn to the node's own address.
pub(super) type Refusal = (u16, &'static str);
type RefusalRule = Box<dyn FnMut(&str) -> Option<Refusal> + Send>;
type DelayRule = Box<dyn Fn(&str) -> Duration + Send>;

/// How the response to a streamed listing loses its end.
#[derive(Debug, Clone, Copy)]
pub(super) enum StreamCut {
    /// The connection closes within the body.
    Broken,
    /// The last line is missing from a body that ends properly, as behind a proxy with HTTP/1.0.
    Hidden,
}

pub(super) const DISK_FULL: Refusal = (507, "disk_full");

#[derive(Default)]
struct ProxyState {
    rule: Option<RefusalRule>,
    delay: Option<DelayRule>,
    cut: Option<StreamCut>,
    /// The first line of each request.
    requests: Vec<String>,
}

#[derive(Clone)]
pub(super) struct RefusingProxy {
    pub(super) address: String,
    /// Refusals wait while this is locked.
    pub(super) refusal_gate: Arc<AsyncMutex<()>>,
    hides_node: bool,
    state: Arc<Mutex<ProxyState>>,
}

impl RefusingProxy {
    pub(super) async fn start(node: &TestNode) -> Self {
        Self::listen(node, false).await
    }

    /// Starts a proxy whose clients do not learn the node's own address, and so stay after a failure.
    pub(super) async fn start_hiding(node: &TestNode) -> Self {
        Self::listen(node, true).await
    }

    async fn listen(node: &TestNode, hides_node: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let proxy = Self {
            address: listener.local_addr().expect("a bound port").to_string(),
            refusal_gate: Arc::default(),
            hides_node,
            state: Arc::default(),
        };
        let (serving, node) = (proxy.clone(), node.http_address());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(client, node.clone()));
            }
        });
        proxy
    }

    fn state(&self) -> MutexGuard<'_, ProxyState> {
        self.state.lock().expect("no panic in a rule")
    }

    /// Sets the rule, which gets a request's first line, and forgets the requests so far.
    pub(super) fn refuse(&self, rule: impl FnMut(&str) -> Option<Refusal> + Send + 'static) {
        *self.state() = ProxyState {
            rule: Some(Box::new(rule)),
            ..ProxyState::default()
        };
    }

    /// Lets each request wait for the time that `rule` returns for its first line, until the next
    /// [`Self::refuse`].
    pub(super) fn delay(&self, rule: impl Fn(&str) -> Duration + Send + 'static) {
        self.state().delay = Some(Box::new(rule));
    }

    /// Cuts the next streamed listing, unless [`Self::refuse`] comes first.
    pub(super) fn cut_stream(&self, cut: StreamCut) {
        self.state().cut = Some(cut);
    }

    pub(super) fn refuse_writes(&self, refusal: Refusal) {
        self.refuse(move |line| (!line.starts_with("GET")).then_some(refusal));
    }

    pub(super) fn pass_all(&self) {
        self.refuse(|_| None);
    }

    pub(super) fn requests(&self, start: &str) -> Vec<String> {
        let mut requests = self.state().requests.clone();
        requests.retain(|line| line.starts_with(start));
        requests
    }

    pub(super) async fn wait_requests(&self, start: &str, count: usize) {
        wait_for(start, RECOVERED_WITHIN, async || {
            let requests = self.requests(start);
            (requests.len() >= count)
                .then_some(())
                .ok_or(format!("{requests:?}"))
        })
        .await;
    }

    /// Serves one request.
    async fn serve(self, client: TcpStream, address: String) -> io::Result<()> {
        let (mut client, mut first, mut headers) =
            (BufReader::new(client), String::new(), String::new());
        client.read_line(&mut first).await?;
        while client.read_line(&mut headers).await? > "\r\n".len() {}
        let length = headers
            .lines()
            .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        client.read_exact(&mut body).await?;
        let (refusal, delay, cut) = {
            let mut state = self.state();
            state.requests.push(first.clone());
            let refusal = state.rule.as_mut().and_then(|rule| rule(&first));
            let delay = state.delay.as_ref().map(|rule| rule(&first));
            let cut = state.cut.take_if(|_| headers.contains("x-ndjson"));
            (refusal, delay, cut)
        };
        if let Some(delay) = delay {
            keep_fault_for(delay).await;
        }
        if let Some((status, code)) = refusal {
            drop(self.refusal_gate.lock().await);
            let body = json!({"status": status, "code": code, "detail": code});
            let response = format!("HTTP/1.1 {status} No\r\nconnection: close\r\n\r\n{body}");
            return client.write_all(response.as_bytes()).await;
        }
        let mut node = TcpStream::connect(&address).await?;
        if matches!(cut, Some(StreamCut::Hidden)) {
            first = first.replace("HTTP/1.1", "HTTP/1.0");
        }
        let head = format!("{first}connection: close\r\n{headers}");
        node.write_all(&[head.as_bytes(), &body].concat()).await?;
        let mut response = String::new();
        if self.hides_node && first.starts_with("GET /api/status") {
            node.read_to_string(&mut response).await?;
            // Spaces are no address, and keep the body's length.
            let hidden = response.replace(&address, &" ".repeat(address.len()));
            return client.write_all(hidden.as_bytes()).await;
        }
        let Some(cut) = cut else {
            return tokio::io::copy(&mut node, &mut client).await.map(drop);
        };
        node.read_to_string(&mut response).await?;
        let last_line = response.rfind("\n{").expect("a listing with keys") + 1;
        let length = match cut {
            StreamCut::Broken => last_line + 1,
            StreamCut::Hidden => last_line,
        };
        client.write_all(&response.as_bytes()[..length]).await
    }
}
