//! The load generator's HTTP client. It reuses its request buffer and parses only the status and
//! content length.

use std::io::{self, Write as _};

use conclave_tests::secured::{NodeStream, authorization, connect};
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
        self.stream.write_all(&self.request).await?;
        self.stream.flush().await?;
        match self.read_answer().await? {
            200 | 201 => Ok(BenchReply::Done),
            _ => Ok(BenchReply::Refused(
                String::from_utf8_lossy(&self.answer).into_owned(),
            )),
        }
    }
}

impl<const PLAIN: bool> Http<PLAIN> {
    fn render(&mut self, request: BenchRequest<'_>) -> io::Result<()> {
        let headers = &self.headers;
        let rendered = &mut self.request;
        rendered.clear();
        match request {
            BenchRequest::Get { key, level } => write!(
                rendered,
                "GET /api/keys/{key}?level={level} HTTP/1.1\r\n{headers}\r\n"
            ),
            BenchRequest::Put { key, value } | BenchRequest::MultiPut { key, value } => {
                let keys = match request {
                    BenchRequest::MultiPut { .. } => "/api/multi/keys",
                    _ => "/api/keys",
                };
                write!(
                    rendered,
                    "PUT {keys}/{key} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n",
                    value.len()
                )?;
                rendered.extend_from_slice(value);
                Ok(())
            }
        }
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
    let Some(head) = answer.windows(4).position(|part| part == b"\r\n\r\n") else {
        return Ok(None);
    };
    let bad = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the response has no valid status or Content-Length",
        )
    };
    let text = std::str::from_utf8(&answer[..head]).ok();
    let text = text.ok_or_else(bad)?;
    let status = text
        .get(9..12)
        .and_then(|status| status.parse().ok())
        .ok_or_else(bad)?;
    let length = text
        .split("\r\n")
        .skip(1)
        .find_map(content_length)
        .ok_or_else(bad)?;
    Ok(Some((status, head + 4 + length)))
}

fn content_length(line: &str) -> Option<usize> {
    let (name, value) = line.split_once(':')?;
    name.eq_ignore_ascii_case("content-length")
        .then(|| value.trim().parse().ok())?
}
