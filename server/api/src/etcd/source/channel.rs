//! One gRPC connection to a member of etcd. etcd's JSON gateway would not do: it can be switched
//! off, and refuses clients that log in by their certificate.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::{BufMut as _, Bytes, BytesMut};
use conclave_security::security::{EtcdTls, MaybeTls};
use h2::RecvStream;
use h2::client::SendRequest;
use http::{HeaderMap, Request};
use prost::Message;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use crate::etcd::messages::cluster::{AuthenticateRequest, AuthenticateResponse};

/// A message begins with a flag for compression, and its length in four bytes.
const PREFIX_BYTES: usize = 5;
const RESPONSE_BYTES: usize = 64 << 20;
const WINDOW_BYTES: u32 = 4 << 20;

/// A member of etcd, and how to log in to it.
pub struct EtcdEndpoint {
    pub host: String,
    /// `host:port`.
    pub address: String,
    pub tls: Option<EtcdTls>,
    /// The user's name and password.
    pub login: Option<(String, String)>,
}

impl fmt::Display for EtcdEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.address)
    }
}

/// An open connection. Its user limits every wait, with [`within`].
pub(super) struct EtcdChannel {
    url: String,
    sender: SendRequest<Bytes>,
    token: Option<String>,
    _connection: AbortOnDropHandle<Result<(), h2::Error>>,
}

pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded(format!("no response within {limit:?}"));
    tokio::time::timeout(limit, call).await.map_err(late)?
}

/// Returns whether a login was refused because etcd needs none.
pub(super) fn is_authentication_off(status: &Status) -> bool {
    status.message().ends_with("authentication is not enabled")
}

fn broken(error: impl fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

/// Keeps the error as the status's source, for [`lacks_algorithm`].
fn failed_handshake(error: io::Error) -> Status {
    let mut status = broken(&error);
    status.set_source(Arc::new(error));
    status
}

/// See [`EtcdTls::lacks_algorithm`].
pub(super) fn lacks_algorithm(status: &Status) -> bool {
    let handshake = status.source().and_then(|it| it.downcast_ref());
    handshake.is_some_and(EtcdTls::lacks_algorithm)
}

impl EtcdChannel {
    /// Connects and logs in.
    pub(super) async fn open(endpoint: &EtcdEndpoint) -> Result<Self, Status> {
        let socket = TcpStream::connect(&endpoint.address)
            .await
            .map_err(broken)?;
        socket.set_nodelay(true).map_err(broken)?;
        let stream = match &endpoint.tls {
            Some(tls) => tls
                .connect(socket, &endpoint.host)
                .await
                .map_err(failed_handshake)?,
            None => MaybeTls::Left(socket),
        };
        let handshake = h2::client::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(broken)?;
        let mut channel = Self {
            url: endpoint.to_string(),
            sender,
            token: None,
            _connection: AbortOnDropHandle::new(tokio::spawn(connection)),
        };
        if let Some((name, password)) = endpoint.login.clone() {
            let request = AuthenticateRequest { name, password };
            channel.token = match channel.call("Auth/Authenticate", &request).await {
                Ok(AuthenticateResponse { token, .. }) => Some(token),
                Err(status) if is_authentication_off(&status) => None,
                Err(status) => return Err(status),
            };
        }
        Ok(channel)
    }

    /// Calls a unary method, such as `KV/Range`.
    pub(super) async fn call<T: Message + Default>(
        &self,
        method: &str,
        message: &impl Message,
    ) -> Result<T, Status> {
        let mut request = Request::post(format!("{}/etcdserverpb.{method}", self.url))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let mut framed = vec![0];
        framed.put_u32(u32::try_from(message.encoded_len()).map_err(broken)?);
        message.encode(&mut framed).map_err(broken)?;
        let mut sender = self.sender.clone().ready().await.map_err(broken)?;
        let request = request.body(()).map_err(broken)?;
        let (response, mut body) = sender.send_request(request, false).map_err(broken)?;
        // A server may refuse a call before reading it. The response has the reason.
        drop(body.send_data(framed.into(), true));
        let (head, body) = response.await.map_err(broken)?.into_parts();
        check_status(&head.headers)?;
        if !head.status.is_success() {
            return Err(broken(format_args!("HTTP {} instead of gRPC", head.status)));
        }
        T::decode(only_message(body).await?).map_err(broken)
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    let failure = Status::from_header_map(headers).filter(|it| it.code() != Code::Ok);
    failure.map_or(Ok(()), Err)
}

async fn only_message(mut body: RecvStream) -> Result<Bytes, Status> {
    let (mut bytes, mut length) = (BytesMut::new(), 0);
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(broken)?;
        body.flow_control()
            .release_capacity(chunk.len())
            .map_err(broken)?;
        bytes.extend_from_slice(&chunk);
        if let Some(&[_, announced @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() {
            length = u32::from_be_bytes(announced) as usize;
        }
        if length.max(bytes.len()) > RESPONSE_BYTES {
            return Err(Status::resource_exhausted(
                "a response is larger than 64 MiB",
            ));
        }
    }
    check_status(&body.trailers().await.map_err(broken)?.unwrap_or_default())?;
    if bytes.len() != PREFIX_BYTES + length || bytes[0] != 0 {
        return Err(broken("the response is not one complete gRPC message"));
    }
    Ok(bytes.freeze().slice(PREFIX_BYTES..))
}
