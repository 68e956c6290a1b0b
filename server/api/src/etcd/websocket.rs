//! JSON streams over a WebSocket (RFC 6455).
//!
//! The handshake is answered like any other JSON stream, so the same checks and limits apply. The
//! client's messages are the request's body, and each line of the response becomes a message. The
//! socket stays in its connection's task, which holds the connection slot and the memory account.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::{Buf as _, Bytes};
use futures::{SinkExt as _, StreamExt as _, stream};
use http::header::{
    AUTHORIZATION, CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::BodyExt as _;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error as SocketError, Message};
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{RequestStream, STREAMED_BYTES};
use super::{error, json};
use crate::serving::Edge;
use crate::serving::browser::cross_site;

/// Follows the client's key in the digest that accepts a handshake (RFC 6455 §1.3).
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// A browser cannot set headers. As in etcd, it offers this subprotocol and then its token.
const TOKEN_PROTOCOL: &str = "Bearer";
/// The size of the library's buffers. Responses do not pass through them.
const BUFFER_BYTES: usize = 4 << 10;
/// Longest wait for the client to confirm the close.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

type ClientSocket = WebSocketStream<TokioIo<Upgraded>>;

pub(super) fn is_handshake<B>(request: &Request<B>) -> bool {
    let upgrade = request.headers().get(UPGRADE);
    request.method() == Method::GET
        && request.version() == Version::HTTP_11
        && upgrade.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn offered_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let token = protocols.strip_prefix(TOKEN_PROTOCOL)?.strip_prefix(',')?;
    token.trim().parse().ok()
}

/// Checks a handshake, and returns the response that accepts it.
pub(super) fn accept(edge: &Edge, request: &HeaderMap) -> Result<Response<Body>, Status> {
    // CORS does not apply to a WebSocket, so a page of any site could read the stream.
    cross_site::check_claim(edge, request)
        .map_err(|refusal| error::own(Code::PermissionDenied, refusal.detail))?;

    let version = request
        .get(SEC_WEBSOCKET_VERSION)
        .map(HeaderValue::as_bytes);
    let (Some(key), Some(b"13")) = (request.get(SEC_WEBSOCKET_KEY), version) else {
        let why = "needs `Sec-WebSocket-Key` and `Sec-WebSocket-Version: 13`";
        return Err(error::malformed(Code::InvalidArgument, why));
    };
    let proof = digest(
        &SHA1_FOR_LEGACY_USE_ONLY,
        &[key.as_bytes(), KEY_SUFFIX].concat(),
    );
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, "websocket")
        .header(SEC_WEBSOCKET_ACCEPT, BASE64_STANDARD.encode(proof));
    if offered_token(request).is_some() {
        response = response.header(SEC_WEBSOCKET_PROTOCOL, TOKEN_PROTOCOL);
    }
    response.body(Body::empty()).map_err(error::internal)
}

/// Connects a call with the WebSocket that its connection will become.
pub(super) struct WebSocketRelay {
    upgrade: OnUpgrade,
    requests: mpsc::Sender<Result<Bytes, Status>>,
}

impl WebSocketRelay {
    /// Replaces the body of a handshake by the client's later messages.
    pub(super) fn new(handshake: &mut Request<RequestStream>) -> Self {
        let headers = handshake.headers_mut();
        if let Some(token) = offered_token(headers) {
            headers.insert(AUTHORIZATION, token);
        }
        let (requests, mut received) = mpsc::channel(1);
        *handshake.body_mut() = stream::poll_fn(move |cx| received.poll_recv(cx)).boxed();
        Self {
            upgrade: hyper::upgrade::on(handshake),
            requests,
        }
    }

    /// Runs until the client closes the socket or `replies` ends.
    pub(super) async fn run(self, replies: Body) -> Result<(), SocketError> {
        let connection = TokioIo::new(self.upgrade.await.map_err(std::io::Error::other)?);
        let limits = WebSocketConfig::default()
            .read_buffer_size(BUFFER_BYTES)
            .write_buffer_size(0)
            .max_write_buffer_size(BUFFER_BYTES)
            .max_frame_size(Some(STREAMED_BYTES))
            .max_message_size(Some(STREAMED_BYTES));
        let mut socket =
            ClientSocket::from_raw_socket(connection, Role::Server, Some(limits)).await;
        if let Some(code) = exchange(&mut socket, self.requests, replies).await? {
            let reason = "".into();
            socket.close(Some(CloseFrame { code, reason })).await?;
        }
        // Reading on sends or awaits the confirmation of the close.
        let (Ok(_) | Err(_)) = tokio::time::timeout(CLOSE_WAIT, socket.by_ref().count()).await;
        Ok(socket.get_mut().shutdown().await?)
    }
}

/// Passes messages both ways. Returns the code to close with, unless the client has closed.
async fn exchange(
    socket: &mut ClientSocket,
    requests: mpsc::Sender<Result<Bytes, Status>>,
    replies: Body,
) -> Result<Option<CloseCode>, SocketError> {
    let mut lines = replies.into_data_stream();
    let (code, status) = loop {
        // The socket is read only when the call has room for another request.
        let (slot, message) = tokio::select! {
            received = async { (requests.reserve().await, socket.next().await) } => received,
            line = lines.next() => {
                let Some(Ok(line)) = line else { return Ok(Some(CloseCode::Normal)) };
                send_line(socket, &line).await?;
                continue;
            }
        };
        match message {
            Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => {
                // A call with a single request ignores further ones.
                if let Ok(slot) = slot {
                    slot.send(Ok(message.into_data()));
                }
            }
            // The library answers pings.
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
            Some(Ok(Message::Close(_))) | None => return Ok(None),
            Some(Err(broken @ SocketError::Io(_))) => return Err(broken),
            Some(Err(SocketError::Capacity(_))) => break (CloseCode::Size, error::too_large()),
            Some(Err(cause)) => break (CloseCode::Protocol, error::broken_body(cause)),
        }
    };
    send_line(socket, &json::last_line(&status)).await?;
    Ok(Some(code))
}

/// Sends one text frame. The library's `send` would copy it into a buffer that never shrinks, and
/// that the memory budget does not count.
async fn send_line(socket: &mut ClientSocket, line: &[u8]) -> Result<(), SocketError> {
    let text = line.trim_ascii_end();
    let header = FrameHeader {
        opcode: OpCode::Data(Data::Text),
        ..FrameHeader::default()
    };
    let mut start = Vec::new();
    header.format(text.len() as u64, &mut start)?;

    // A pong may be partly written.
    socket.flush().await?;
    let connection = socket.get_mut();
    connection.write_all_buf(&mut start.chain(text)).await?;
    Ok(connection.flush().await?)
}
