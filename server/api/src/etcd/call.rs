//! One call of the etcd API, whichever encoding it uses: its messages, its memory and its end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime;
use conclave_core::metrics::SlowClient;
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::{Answer, NodeStamp, ServiceError, WriteRequest};
use conclave_shared::{ReadLevel, limits};
use conclave_state::{Op, Outcome};
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use parking_lot::Mutex;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::{Code, Status};

use super::access::refusal_code;
use super::connection::EtcdConnection;
use super::deadline::CallDeadline;
use super::error::StatusCause;
use super::messages::cluster::ResponseHeader;
use super::messages::json_form;
use super::{error, grpc};
use crate::gateway::ReadNeed;
use crate::serving::{BudgetShare, Edge, SMALL_BYTES, TransferPace};

/// Responses up to this size are encoded on the connection's thread.
const SMALL_REPLY_BYTES: usize = 64 << 10;
/// A response is held this many times while it is encoded.
pub(super) const REPLY_COPIES: usize = 2;
/// Largest response; gRPC clients take 2 GiB at most.
const REPLY_BYTES: usize = 1 << 30;
/// How often an idle stream checks that its token is still valid.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Largest message of a stream. Such messages need no share of the budget.
pub(super) const STREAMED_BYTES: usize = SMALL_BYTES;

pub(super) type RequestStream = BoxStream<'static, Result<Bytes, Status>>;
/// An HTTP response, and the level of the read that it answers.
pub(super) type Answered = (http::Response<tonic::body::Body>, Option<ReadLevel>);
pub(super) type ReplyStream = BoxStream<'static, Result<EncodedReply, Status>>;

/// How the messages of a call are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageEncoding {
    Protobuf,
    Json,
    /// JSON, each response in `{"result":…}` and on a line of its own.
    JsonLines,
}

/// An encoded response, and the memory that is reserved for it.
#[derive(Debug)]
pub(super) struct EncodedReply {
    pub(super) bytes: Bytes,
    pub(super) share: BudgetShare,
    /// Set if the response is that of a read of keys, for the metrics.
    pub(super) level: Option<ReadLevel>,
}

/// One call; cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct EtcdCall {
    /// Carries the caller.
    pub(super) edge: Edge,
    pub(super) connection: Arc<EtcdConnection>,
    /// The memory of a large request, until the response takes it over or it is given back.
    pub(super) request_share: Option<Arc<Mutex<BudgetShare>>>,
    pub(super) encoding: MessageEncoding,
    /// The client wants a stream to end when this node has no leader.
    pub(super) needs_leader: bool,
    pub(super) deadline: CallDeadline,
}

impl MessageEncoding {
    pub(super) fn malformed(self, why: impl std::fmt::Display) -> Status {
        match self {
            Self::Protobuf => error::malformed(Code::Internal, why),
            Self::Json | Self::JsonLines => error::malformed(Code::InvalidArgument, why),
        }
    }

    pub(super) fn decode<T: Message + DeserializeOwned + Default>(
        self,
        bytes: &[u8],
    ) -> Result<T, Status> {
        // Decoding from a slice copies the values, so a stored one keeps no receive buffer alive.
        let decoded = match self {
            Self::Protobuf => T::decode(bytes).map_err(|error| error.to_string()),
            Self::Json | Self::JsonLines => {
                json_form::read(bytes).map_err(|error| error.to_string())
            }
        };
        let invalid = |why| self.malformed(format_args!("is invalid: {why:.300}"));
        match decoded.map_err(invalid)? {
            request
                if self != Self::Protobuf && request.encoded_len() > limits::ETCD_REQUEST_BYTES =>
            {
                Err(error::too_large())
            }
            request => Ok(request),
        }
    }

    fn encode<T: Message + Serialize>(self, message: &T) -> Result<Bytes, Status> {
        let (start, end) = match self {
            Self::Protobuf => return grpc::with_prefix(message),
            Self::Json => ("", ""),
            Self::JsonLines => ("{\"result\":", "}\n"),
        };
        let mut text = Vec::from(start);
        json_form::write(message, &mut text).map_err(error::internal)?;
        text.extend(end.as_bytes());
        Ok(text.into())
    }
}

impl EtcdCall {
    /// Reserves the memory for a request of `bytes`. The returned chunks fail if they arrive too
    /// slowly while others wait for that memory.
    pub(super) async fn reserve(
        &mut self,
        bytes: usize,
        chunks: RequestStream,
    ) -> Result<RequestStream, Status> {
        if bytes <= SMALL_BYTES {
            return Ok(chunks);
        }
        let share = Box::pin(self.edge.budget().reserve(bytes)).await;
        self.request_share = Some(Arc::new(Mutex::new(
            share.map_err(|_waited| error::overloaded())?,
        )));
        let start = (chunks, TransferPace::REQUEST, self.connection.clone());
        let paced = stream::try_unfold(start, |(mut chunks, mut pace, connection)| async move {
            let Some(chunk) = pace.wait(connection.edge.budget(), chunks.next()).await else {
                connection.report(SlowClient::NotSending);
                return Err(error::late_body());
            };
            let chunk = chunk.transpose()?.inspect(|chunk| pace.moved(chunk.len()));
            Ok(chunk.map(|chunk| (chunk, (chunks, pace, connection))))
        });
        Ok(paced.boxed())
    }

    /// Takes the request's share. A call must not wait for memory while it holds any: all holders
    /// could be waiting.
    pub(super) fn take_request_share(&self) -> BudgetShare {
        let share = self.request_share.as_ref();
        share.map_or_else(BudgetShare::default, |share| {
            std::mem::take(&mut share.lock())
        })
    }

    /// Returns the size of the largest response that this node can send.
    pub(super) fn reply_limit(&self) -> usize {
        let budget = self.edge.budget().bytes();
        budget.map_or(REPLY_BYTES, |bytes| REPLY_BYTES.min(bytes / REPLY_COPIES))
    }

    /// Encodes a small response.
    pub(super) fn reply<T: Message + Serialize>(
        &self,
        message: &T,
    ) -> Result<EncodedReply, Status> {
        let (bytes, share) = (self.encoding.encode(message)?, BudgetShare::default());
        Ok(EncodedReply {
            bytes,
            share,
            level: None,
        })
    }

    /// Reserves the memory for a response of about `bytes`.
    pub(super) async fn reserve_reply(&self, bytes: usize) -> Result<BudgetShare, Status> {
        if bytes <= SMALL_BYTES {
            return Ok(BudgetShare::default());
        }
        if let Some(share) =
            Some(self.take_request_share()).filter(|it| it.covers(REPLY_COPIES * bytes))
        {
            return Ok(share);
        }
        let share = self
            .edge
            .budget()
            .reserve_exactly(REPLY_COPIES * bytes)
            .await;
        share.map_err(|_waited| error::overloaded())
    }

    /// Builds and encodes a response of about `bytes`, a large one off the connection's thread.
    pub(super) async fn large_reply<T: Message + Serialize>(
        &self,
        (bytes, share): (usize, BudgetShare),
        build: impl FnOnce() -> T + Send + 'static,
    ) -> Result<EncodedReply, Status> {
        let encoding = self.encoding;
        let encode = move || {
            encoding.encode(&build()).map(|bytes| EncodedReply {
                bytes,
                share,
                level: None,
            })
        };
        match bytes <= SMALL_REPLY_BYTES {
            true => encode(),
            false => runtime::blocking(encode).await.map_err(error::internal)?,
        }
    }

    /// Applies a write, on this node too unless it lags. A rejection becomes its error.
    pub(super) async fn write(&self, op: Op) -> Result<Answer<Outcome>, Status> {
        match self
            .edge
            .write(WriteRequest::applied_here(op, self.deadline.end()), None)
            .await?
        {
            Answer {
                value: Outcome::Rejected(rejection),
                ..
            } => Err(error::rejected(rejection)),
            answer => Ok(answer),
        }
    }

    /// Returns what a response's header says about this node.
    pub(super) fn stamp(&self) -> Result<NodeStamp, Status> {
        self.edge.stamp().map_err(error::of_service)
    }

    /// Reads the request of a call whose response is a stream.
    pub(super) async fn only_request<T: Message + DeserializeOwned + Default>(
        &self,
        mut requests: RequestStream,
    ) -> Result<T, Status> {
        let first =
            tokio::time::timeout(self.edge.options().body_idle_timeout, requests.next()).await;
        let first = first.map_err(|_elapsed| error::late_body())?.transpose()?;
        self.encoding.decode(&first.unwrap_or_default())
    }

    /// Refuses a stream of changes while a full disk keeps this node behind the others. A stream
    /// that requires a leader opens, and ends with "no leader" as on any node that is behind.
    pub(super) async fn check_room_for_changes(&self) -> Result<(), Status> {
        let node = self.edge.local_reader(ReadNeed::AnyData)?;
        if !self.needs_leader && node.stays_blocked_by_disk().await {
            return Err(error::blocked_by_disk());
        }
        Ok(())
    }

    /// Returns what ends a long call: the node stops or is cut off, or the token ends. `with_leader`
    /// is what the call needs if its client requires a leader.
    pub(super) fn interruption(
        &self,
        with_leader: CallNeeds,
    ) -> Result<impl Future<Output = Status> + Send + use<>, Status> {
        let edge = self.edge.clone();
        let needs = match with_leader {
            needs if self.needs_leader => needs,
            CallNeeds::NewChanges => CallNeeds::RoomForChanges,
            _ => CallNeeds::Membership,
        };
        let (node, closing) = (
            edge.local_reader(ReadNeed::AnyData)?,
            self.connection.closing.clone(),
        );
        Ok(async move {
            let token_ended = async {
                loop {
                    tokio::time::sleep(TOKEN_CHECK_INTERVAL).await;
                    if let Err(error) = edge.check_running_call() {
                        return Status::from(error);
                    }
                }
            };
            tokio::select! {
                () = edge.draining() => error::stopped(),
                () = closing.cancelled() => error::stopped(),
                cause = node.cut_off(needs) => match cause {
                    ServiceError::DiskFull => error::blocked_by_disk(),
                    _ => error::no_leader(),
                },
                status = token_ended, if edge.token().is_some() => status,
            }
        })
    }

    /// Ends a stream with the error of its [interruption](Self::interruption). An error that denies
    /// access is recorded in the audit log.
    pub(super) fn guarded(
        &self,
        with_leader: CallNeeds,
        replies: impl Stream<Item = Result<EncodedReply, Status>> + Send + 'static,
    ) -> Result<ReplyStream, Status> {
        let end = Box::pin(self.interruption(with_leader)?);
        let open = Some((replies.boxed(), end, self.edge.clone()));
        let guarded = stream::unfold(open, |open| async {
            let (mut replies, mut end, edge) = open?;
            let reply = tokio::select! {
                biased;
                status = &mut end => Err(status),
                reply = replies.next() => reply?,
            };
            // A revocation is applied before any later change is read. So a check after the read
            // keeps all those changes from a revoked token.
            let reply = edge.check_running_call().map_err(Status::from).and(reply);
            if let Some(code) = reply.as_ref().err().and_then(refusal_code) {
                edge.record_stream_refusal(code);
            }
            // Clients open a stream again after code 14, but take code 8 as final.
            let reply = reply.map_err(|status| {
                if StatusCause::of(&status) == Some(StatusCause::Overloaded) {
                    Status::unavailable(status.message())
                } else {
                    status
                }
            });
            let open = reply.is_ok().then_some((replies, end, edge));
            Some((reply, open))
        });
        Ok(guarded.boxed())
    }
}

/// Returns a header. A new cluster has revision 0, which Kubernetes takes for an error. No change
/// has revision 1.
pub(super) fn header(stamp: NodeStamp, revision: u64) -> Option<ResponseHeader> {
    let (cluster, _) = stamp.cluster.split_first_chunk()?;
    Some(ResponseHeader {
        cluster_id: u64::from_be_bytes(*cluster),
        member_id: stamp.id,
        revision: revision.max(1),
        raft_term: stamp.term,
    })
}
