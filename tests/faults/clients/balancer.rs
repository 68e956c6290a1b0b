//! A load balancer that sends each request to the next node, also on a connection that the client keeps.
//!
//! Clients reach it with plain HTTP.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use conclave_tests::secured::{authorization, connect};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::io::{BufReader, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

const REVISION_GONE: &str = r#"{"status":410,"code":"revision_gone","title":"Gone","detail":"the revision is no longer kept","applied":"no"}"#;

/// A request for a page of keys, and its outcome.
#[derive(Debug, Clone, Copy)]
pub(super) struct BalancedPage {
    pub(super) is_pinned: bool,
    pub(super) is_gone: bool,
}

#[derive(Default)]
pub(super) struct BalancerState {
    pub(super) nodes: Vec<String>,
    /// If set, a listing continues only after two of these notices, so after a whole change.
    pub(super) changes: Option<Arc<Notify>>,
    /// Refuses the first page of a pinned listing, as a node does that has trimmed its history.
    pub(super) trims_once: bool,
    /// Ends each NDJSON listing after its head, so that the client needs pages. Also hides the nodes'
    /// own addresses, to which a client would then turn.
    pub(super) cuts_streams: bool,
    pub(super) pages: Vec<BalancedPage>,
    turn: usize,
}

#[derive(Clone)]
pub(super) struct RequestBalancer {
    pub(super) url: String,
    state: Arc<Mutex<BalancerState>>,
}

/// Reads the lines of a head, without the empty one at its end.
async fn read_head(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line == "\r\n" {
            return Ok(lines);
        }
        lines.push(line);
    }
}

fn header<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (found, value) = line.split_once(':')?;
    found.eq_ignore_ascii_case(name).then_some(value.trim())
}

/// Returns the text of those lines, without the header `Connection`.
fn forwarded(head: &[String]) -> String {
    let kept = head.iter().filter(|it| header(it, "connection").is_none());
    kept.map(String::as_str).collect()
}

impl RequestBalancer {
    pub(super) async fn start(nodes: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let balancer = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            state: Arc::default(),
        };
        balancer.state().nodes = nodes;
        let serving = balancer.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Box::pin(serving.clone().serve(client)));
            }
        });
        balancer
    }

    pub(super) fn state(&self) -> MutexGuard<'_, BalancerState> {
        self.state.lock().expect("no panic")
    }

    fn next_node(&self) -> String {
        let mut state = self.state();
        state.turn += 1;
        state.nodes[state.turn % state.nodes.len()].clone()
    }

    async fn serve(self, client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut client = BufReader::new(client);
        loop {
            let head = read_head(&mut client).await?;
            let length = head.iter().find_map(|it| header(it, "content-length"));
            let mut body = vec![0; length.and_then(|it| it.parse().ok()).unwrap_or(0)];
            client.read_exact(&mut body).await?;
            Box::pin(self.answer(&head, &body, client.get_mut())).await?;
            // The end of a stream must reach the client, also if the node has broken it off.
            let is_closed = head
                .iter()
                .any(|it| header(it, "connection") == Some("close"));
            if is_closed || head[0].starts_with("GET /api/events") {
                return Ok(());
            }
        }
    }

    async fn answer(&self, head: &[String], body: &[u8], client: &mut TcpStream) -> io::Result<()> {
        let query = head[0].strip_prefix("GET /api/keys?");
        let has = |name| query.is_some_and(|it| it.split('&').any(|it| it.starts_with(name)));
        let (is_page, is_pinned) = (has("prefix="), has("revision="));
        let note = |is_gone| {
            let page = BalancedPage { is_pinned, is_gone };
            self.state().pages.extend(is_page.then_some(page));
        };
        if is_pinned && std::mem::take(&mut self.state().trims_once) {
            note(true);
            let length = REVISION_GONE.len();
            let fields =
                format!("Content-Type: application/problem+json\r\nContent-Length: {length}");
            let response = format!("HTTP/1.1 410 Gone\r\n{fields}\r\n\r\n{REVISION_GONE}");
            return client.write_all(response.as_bytes()).await;
        }
        let changes = self.state().changes.clone();
        if let Some(changes) = changes.filter(|_| has("cursor=") || has("start=")) {
            changes.notified().await;
            changes.notified().await;
        }

        let wants_lines = |line: &String| header(line, "accept") == Some("application/x-ndjson");
        let is_cut = self.state().cuts_streams && head.iter().any(wants_lines);
        let hides_nodes = self.state().cuts_streams && head[0].starts_with("GET /api/status");
        let address = self.next_node();
        let mut node = BufReader::new(connect(&address).await?);
        let (head, login) = (forwarded(head), authorization(&address));
        let head = format!("{head}{login}Connection: close\r\n\r\n");
        node.write_all(&[head.as_bytes(), body].concat()).await?;
        let head = read_head(&mut node).await?;
        note(head[0].contains(" 410 "));
        let is_cut = is_cut && head[0].contains(" 200 ");
        let head = forwarded(&head) + "\r\n";
        client.write_all(head.as_bytes()).await?;
        if is_cut {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if hides_nodes {
            let mut status = String::new();
            node.read_to_string(&mut status).await?;
            // Spaces are no address, and keep the body's length.
            let hide = |text: String, it: &String| text.replace(it, &" ".repeat(it.len()));
            let hidden = self.state().nodes.iter().fold(status, hide);
            return client.write_all(hidden.as_bytes()).await;
        }
        copy(&mut node, client).await.map(drop)
    }
}
