//! The load generator's HTTP client. It reuses its request buffer and parses only the status and
//! content length.

use std::io::{self, Write as _};

use conclave_tests::secured::{NodeStream, authorization, connect};
use memchr::memmem;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::load::{BenchReply, BenchRequest, BenchSession};

/// An HTTP/1.1 connection to a node.
/// It uses TLS to a secured node, unless `PLAIN` is set.
#[derive(Debug)]
pub(crate) struct Http<const PLAIN: bool = false> {
    stream: NodeStream,
    /// The header lines that every request has.
    headers: String,
    request: Vec<u8>,
    answer: Vec<u8>,
}

impl<const PLAIN: bool> BenchSession for Http<PLAIN> {
    async fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            stream: match PLAIN {
                true => NodeStream::Left(crate::load::connect(address).await?),
                false => connect(address).await?,
            },
            headers: format!("Host: {address}\r\n{}", authorization(address)),
            request: Vec::with_capacity(1024),
            answer: Vec::with_capacity(4096),
        })
    }

    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply> {
        self.render(request)?;
        self.send().await
    }
}

/// An HTTP/1.1 connection to Consul.
#[derive(Debug)]
pub(crate) struct ConsulHttp(Http<true>);

impl BenchSession for ConsulHttp {
    async fn open(address: &str) -> io::Result<Self> {
        Http::open(address).await.map(Self)
    }

    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply> {
        match request {
            BenchRequest::Get { key, level } => {
                let level = if level == "default" { "" } else { level };
                self.0.render_get(format_args!("/v1/kv/{key}?raw&{level}"))
            }
            BenchRequest::Put { key, value } => self.0.render_put("/v1/kv", key, value),
            BenchRequest::MultiPut { .. } => Err(io::ErrorKind::Unsupported.into()),
        }?;
        self.0.send().await
    }
}

impl<const PLAIN: bool> Http<PLAIN> {
    /// Sends the rendered request.
    async fn send(&mut self) -> io::Result<BenchReply> {
        self.stream.write_all(&self.request).await?;
        self.stream.flush().await?;
        match self.read_answer().await? {
            200 | 201 => Ok(BenchReply::Done),
            _ => Ok(BenchReply::Refused(
                String::from_utf8_lossy(&self.answer).into_owned(),
            )),
        }
    }

    fn render(&mut self, request: BenchRequest<'_>) -> io::Result<()> {
        match request {
            BenchRequest::Get { key, level: "" } => {
                self.render_get(format_args!("/api/keys/{key}"))
            }
            BenchRequest::Get { key, level } => {
                self.render_get(format_args!("/api/keys/{key}?level={level}"))
            }
            BenchRequest::Put { key, value } => self.render_put("/api/keys", key, value),
            BenchRequest::MultiPut { key, value } => self.render_put("/api/multi/keys", key, value),
        }
    }

    fn render_get(&mut self, target: std::fmt::Arguments<'_>) -> io::Result<()> {
        self.request.clear();
        let headers = &self.headers;
        write!(self.request, "GET {target} HTTP/1.1\r\n{headers}\r\n")
    }

    fn render_put(&mut self, keys: &str, key: &str, value: &[u8]) -> io::Result<()> {
        self.request.clear();
        let (headers, length) = (&self.headers, value.len());
        write!(
            self.request,
            "PUT {keys}/{key} HTTP/1.1\r\n{headers}Content-Length: {length}\r\n\r\n"
        )?;
        self.request.extend_from_slice(value);
        Ok(())
    }

    /// Reads one complete response and returns its status.
    async fn read_answer(&mut self) -> io::Result<u16> {
        self.answer.clear();
        loop {
            self.read_more().await?;
            if let Some((status, length)) = parse(&self.answer)? {
                while self.answer.len() < length {
                    self.read_more().await?;
                }
                return Ok(status);
            }
        }
    }

    async fn read_more(&mut self) -> io::Result<()> {
        match self.stream.read_buf(&mut self.answer).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

/// Returns the status and total response length, once the headers are complete.
fn parse(answer: &[u8]) -> io::Result<Option<(u16, usize)>> {
    let Some(head) = memmem::find(answer, b"\r\n\r\n") else {
        return Ok(None);
    };
    let bad = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the response has no valid status or Content-Length",
        )
    };
    let status = answer.get(9..12).and_then(number).ok_or_else(bad)?;
    let mut lines = memchr::memchr_iter(b'\n', &answer[..head]).map(|end| &answer[end + 1..]);
    let length = lines.find_map(content_length).ok_or_else(bad)?;
    Ok(Some((status, head + 4 + length)))
}

/// Returns the length if `rest` begins with that header.
fn content_length(rest: &[u8]) -> Option<usize> {
    const NAME: &[u8] = b"content-length:";
    let (name, value) = rest.split_at_checked(NAME.len())?;
    let value = name.eq_ignore_ascii_case(NAME).then_some(value)?;
    number(&value[..memchr::memchr(b'\r', value)?])
}

fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    std::str::from_utf8(digits).ok()?.trim().parse().ok()
}
