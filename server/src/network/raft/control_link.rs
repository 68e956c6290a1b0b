//! The sending end of a control connection: heartbeats, votes and leader transfers, answered in
//! order.
//!
//! A request may time out although the peer was only busy or frozen. The connection then stays
//! open, and the late reply is discarded; reconnecting would cost two more round trips.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_core::node::{BeatSender, Consensus};
use conclave_core::raft::TypeConfig;
use conclave_core::storage::SyncReport;
use futures::SinkExt;

use crate::network::wire::{
    BeatRequest, Connection, ControlReply, ControlRequest, encode_control, receive_control,
};

/// Maximum outstanding replies. Further requests wait.
const MAX_IN_FLIGHT: usize = 64;

#[derive(Debug)]
pub(super) struct ControlLink {
    connection: Connection,
    beats: BeatSender,
    unanswered: usize,
    /// Time of the last reply or of the oldest unanswered request, whichever is later.
    last_contact: Instant,
    has_answered: bool,
}

/// A control request. A heartbeat's freshness data is added when it is sent.
#[derive(Debug)]
pub(in crate::network) enum Control {
    Heartbeat(openraft::raft::AppendEntriesRequest<TypeConfig>),
    Other(ControlRequest),
}

impl ControlLink {
    pub(in crate::network) fn new(connection: Connection) -> Self {
        Self {
            connection,
            beats: BeatSender::default(),
            unanswered: 0,
            last_contact: clock::now(),
            has_answered: false,
        }
    }

    /// Returns whether any reply has arrived on this connection.
    pub(super) const fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Returns how long the peer has been silent while a reply was outstanding.
    pub(super) fn silence(&self) -> Duration {
        match self.unanswered {
            0 => Duration::ZERO,
            _ => clock::since(self.last_contact),
        }
    }

    /// Sends a request and waits for its reply, which comes with the peer's slow sync. Cancel safe:
    /// an abandoned reply is discarded.
    pub(in crate::network) async fn exchange(
        &mut self,
        request: Control,
        consensus: &Consensus,
    ) -> io::Result<(ControlReply, SyncReport)> {
        let freshness = || consensus.freshness();
        while self.unanswered >= MAX_IN_FLIGHT {
            self.answer().await?;
        }
        let request = match request {
            Control::Other(request) => request,
            Control::Heartbeat(rpc) => ControlRequest::Heartbeat(BeatRequest {
                rpc,
                // Freshness data is relative to the peer's last reply. While a reply is
                // outstanding, that time is unknown, so start over as on a new connection.
                beat: match self.unanswered {
                    0 => self.beats.next(freshness),
                    _ => BeatSender::default().next(freshness),
                },
            }),
        };
        let slow_sync = consensus.syncs().cluster_report();
        let frame = encode_control(&request, slow_sync)?;
        self.connection.feed(frame).await?;
        // No await between buffering and counting the request, for cancel safety.
        if self.unanswered == 0 {
            self.last_contact = clock::now();
        }
        self.unanswered += 1;
        SinkExt::<Bytes>::flush(&mut self.connection).await?;
        loop {
            let reply = self.answer().await?;
            if self.unanswered == 0 {
                return Ok(reply);
            }
        }
    }

    async fn answer(&mut self) -> io::Result<(ControlReply, SyncReport)> {
        let (reply, slow_sync) = receive_control(&mut self.connection).await?;
        self.unanswered -= 1;
        self.last_contact = clock::now();
        self.has_answered = true;
        if matches!(
            reply,
            ControlReply::Append(_) | ControlReply::AppendWithoutRoom(_)
        ) {
            self.beats.replied();
        }
        Ok((reply, slow_sync))
    }
}
