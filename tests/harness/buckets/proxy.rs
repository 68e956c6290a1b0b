//! A proxy before a [`BucketServer`], which counts S3's calls and gives chosen ones a fault.
//!
//! Each connection carries one request, and the proxy holds whole bodies in memory.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use memchr::memmem;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::signing::sign;
use super::{ACCESS_KEY, BucketServer, SECRET_KEY};
use crate::Request;
use crate::wait::pass;

/// The number of pieces of a [slow](BucketFault::Slow) response.
const PIECES: u32 = 50;

/// A kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketCall {
    List,
    /// Begins a multipart upload.
    Begin,
    /// Sends a part, or a whole object.
    Upload,
    Complete,
    Abort,
    Download,
    Delete,
}

impl BucketCall {
    pub const ALL: [Self; 7] = [
        Self::List,
        Self::Begin,
        Self::Upload,
        Self::Complete,
        Self::Abort,
        Self::Download,
        Self::Delete,
    ];

    fn of(method: &str, target: &str) -> Self {
        let is_of_upload = target.contains("uploadId=");
        match method {
            "PUT" => Self::Upload,
            "POST" if is_of_upload => Self::Complete,
            "POST" => Self::Begin,
            "DELETE" if is_of_upload => Self::Abort,
            "DELETE" => Self::Delete,
            _ if target.contains("list-type=") => Self::List,
            _ => Self::Download,
        }
    }
}

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketFault {
    /// The request reaches no server, and gets no response.
    Hang,
    /// The connection is closed in the middle of the request's body, or after a request without one.
    CutRequest,
    /// The server handles the request. The connection is closed in the middle of the response's body.
    CutResponse,
    /// The response stops in the middle of its body, and the connection stays open.
    StallResponse,
    /// The response arrives steadily, and takes this long.
    Slow(Duration),
    /// One bit of the request's body is flipped, and the server accepts it.
    Damage,
    /// The response has this status and code. Its message has the request's headers and the secret key.
    Refuse(u16, &'static str),
    /// A listing also has these objects, whose names the server would not store.
    AddNames(&'static [&'static str]),
}

#[derive(Debug, Default)]
struct BucketRules {
    faults: Vec<(BucketCall, BucketFault)>,
    calls: Vec<BucketCall>,
    /// Closes the connections that hang.
    healed: CancellationToken,
}

/// A running proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct BucketProxy {
    endpoint: String,
    rules: Arc<Mutex<BucketRules>>,
    _task: JoinSet<()>,
}

impl BucketProxy {
    /// Starts a proxy without faults.
    pub async fn start(server: &BucketServer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let rules = Arc::new(Mutex::new(BucketRules::default()));
        let mut task = JoinSet::new();
        task.spawn(accept(listener, server.address.clone(), Arc::clone(&rules)));
        Self {
            endpoint,
            rules,
            _task: task,
        }
    }

    /// Returns the value for `AWS_ENDPOINT_URL`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Gives all later calls of these kinds a fault, in place of the earlier faults.
    pub fn inject(&self, calls: &[BucketCall], fault: BucketFault) {
        lock(&self.rules).faults = calls.iter().map(|call| (*call, fault)).collect();
    }

    /// Ends all faults.
    pub fn heal(&self) {
        let mut rules = lock(&self.rules);
        rules.faults.clear();
        std::mem::take(&mut rules.healed).cancel();
    }

    /// Returns how many calls of a kind have arrived.
    #[must_use]
    pub fn count(&self, call: BucketCall) -> usize {
        let rules = lock(&self.rules);
        rules.calls.iter().filter(|it| **it == call).count()
    }
}

fn lock(rules: &Mutex<BucketRules>) -> MutexGuard<'_, BucketRules> {
    rules.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn accept(listener: TcpListener, server: String, rules: Arc<Mutex<BucketRules>>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let (server, rules) = (server.clone(), Arc::clone(&rules));
        // An error closes the connection, which the client then reports.
        connections.spawn(async move { drop(serve(client, &server, &rules).await) });
    }
}

async fn serve(client: TcpStream, server: &str, rules: &Mutex<BucketRules>) -> Result<()> {
    let mut client = BufReader::new(client);
    let (head, length) = read_head(&mut client).await?;
    let mut words = head.split(' ');
    let (method, target) = words.next().zip(words.next()).context("a request line")?;
    let call = BucketCall::of(method, target);
    let (fault, healed) = {
        let mut rules = lock(rules);
        rules.calls.push(call);
        let rule = rules.faults.iter().find(|(kind, _)| *kind == call);
        (rule.map(|(_, fault)| *fault), rules.healed.clone())
    };
    let is_cut = fault == Some(BucketFault::CutRequest);
    let mut body = vec![0; if is_cut { length / 2 } else { length }];
    client.read_exact(&mut body).await?;
    let response = match fault {
        Some(BucketFault::CutRequest) => return Ok(()),
        Some(BucketFault::Hang) => Vec::new(),
        Some(BucketFault::Refuse(status, code)) => refusal(status, code, &head),
        Some(BucketFault::Damage) => {
            *body.get_mut(length / 2).context("a body to damage")? ^= 1;
            let request = sign(Request::new(method, target).body(body), server);
            let request = request.header("Connection", "close");
            exchange(server, &request.render(server)).await?
        }
        _ => {
            let request = [head.as_bytes(), b"Connection: close\r\n\r\n", &body].concat();
            exchange(server, &request).await?
        }
    };
    let (start, content) = split(&response);
    let first_half = &response[..start.len() + content.len() / 2];
    match fault {
        Some(BucketFault::CutResponse) => client.write_all(first_half).await?,
        Some(BucketFault::Hang | BucketFault::StallResponse) => {
            client.write_all(first_half).await?;
            healed.cancelled().await;
        }
        Some(BucketFault::Slow(time)) => {
            for piece in response.chunks(response.len() / PIECES as usize + 1) {
                client.write_all(piece).await?;
                pass(time / PIECES).await;
            }
        }
        Some(BucketFault::AddNames(names)) => {
            let listing = with_names(&String::from_utf8_lossy(content), target, names);
            client.write_all(&xml_response(200, &listing)).await?;
        }
        _ => client.write_all(&response).await?,
    }
    Ok(())
}

/// Returns a request's lines before the empty one, and the length of its body.
async fn read_head(client: &mut BufReader<TcpStream>) -> Result<(String, usize)> {
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        ensure!(client.read_line(&mut line).await? > 0, "no request");
        if line == "\r\n" {
            return Ok((head, length));
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        head += &line;
    }
}

async fn exchange(server: &str, request: &[u8]) -> Result<Vec<u8>> {
    let mut socket = TcpStream::connect(server).await?;
    socket.write_all(request).await?;
    let mut response = Vec::new();
    socket.read_to_end(&mut response).await?;
    Ok(response)
}

/// Splits a response into its head and its body.
fn split(response: &[u8]) -> (&[u8], &[u8]) {
    response.split_at(memmem::find(response, b"\r\n\r\n").map_or(0, |at| at + 4))
}

fn xml_response(status: u16, xml: &str) -> Vec<u8> {
    let headers = "Content-Type: application/xml\r\nConnection: close";
    let length = xml.len();
    format!("HTTP/1.1 {status} \r\n{headers}\r\nContent-Length: {length}\r\n\r\n{xml}").into_bytes()
}

fn refusal(status: u16, code: &str, head: &str) -> Vec<u8> {
    // A server knows a caller's secret key only if the caller has signed with it.
    let secret = if head.contains(ACCESS_KEY) {
        SECRET_KEY
    } else {
        ""
    };
    let echo = format!("{secret} {}", head.replace('&', "&amp;"));
    let xml = format!("<Error><Code>{code}</Code><Message>{echo}</Message></Error>");
    xml_response(status, &xml)
}

/// Adds those of `names` to a listing that S3 would show for the request's prefix and delimiter.
fn with_names(listing: &str, target: &str, names: &[&str]) -> String {
    let mut pairs = target.split(['?', '&']);
    let prefix = pairs.find_map(|pair| pair.strip_prefix("prefix="));
    let prefix = prefix.unwrap_or_default().replace("%2F", "/");
    let mut added = String::new();
    for rest in names.iter().filter_map(|it| it.strip_prefix(&prefix)) {
        added += &match rest.split_once('/') {
            Some((folder, _)) if target.contains("delimiter=") => {
                format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            }
            _ => format!(
                "<Contents><Key>{prefix}{rest}</Key><Size>1</Size>\
                 <LastModified>2020-01-01T00:00:00.000Z</LastModified></Contents>"
            ),
        };
    }
    let end = "</ListBucketResult>";
    listing.replace(end, &format!("{added}{end}"))
}
