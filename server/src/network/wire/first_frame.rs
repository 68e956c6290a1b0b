//! The first frame of a connection: a message, and then the sender's [`Introduction`].
//!
//! The introduction is a JSON object at the end of the frame, followed by its length and by
//! [`END_MARK`]. It is found from the end, because 0.9.0 puts other bytes before it.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_base::util::encoding;
use conclave_core::node::{Reason, VotingMode};
use conclave_shared::api::cause::Cause;
use conclave_shared::memory_limit::MemoryLimit;
use conclave_state::CLUSTER_FORMAT;
use futures::SinkExt as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::release::Release;
use super::{Connection, LocalNode, USUAL_BYTES, receive_frame, split};
use crate::network::dial::restarts::ProcessReport;

/// The last bytes of a frame with an introduction.
const END_MARK: &[u8] = b"conclave";

/// What a node reports about itself. A new fact becomes a field here: a reader ignores unknown
/// fields, and takes the default for a missing one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::network) struct Introduction {
    /// `None` for a node that is too old to show its release.
    release: Option<Release>,
    /// A member of 0.9.0 refuses a node that cannot read the cluster's data format.
    highest_format: u8,
    is_non_voter: bool,
    /// The current Raft address; `None` for a non-member.
    pub(in crate::network) raft: Option<String>,
    round_trip_ms: u64,
    pub(in crate::network) memory: Option<MemoryLimit>,
    pub(in crate::network) process: Option<ProcessReport>,
    /// The node runs with `-inmem`.
    pub(in crate::network) is_in_memory: bool,
}

impl Introduction {
    fn of(local: &LocalNode) -> Self {
        Self {
            release: Some(Release::OWN),
            highest_format: CLUSTER_FORMAT,
            is_non_voter: local.voting == VotingMode::NonVoter,
            raft: Some(local.raft.clone()).filter(|raft| !raft.is_empty()),
            round_trip_ms: clock::millis(local.round_trip),
            memory: local.memory.own(),
            process: local.process.map(|process| process.report()),
            is_in_memory: local.process.is_some_and(|process| process.is_in_memory),
        }
    }

    pub(in crate::network) const fn round_trip(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms)
    }

    pub(in crate::network) const fn voting(&self) -> VotingMode {
        if self.is_non_voter {
            VotingMode::NonVoter
        } else {
            VotingMode::MayVote
        }
    }

    /// Returns a refusal if the sender, named `peer`, cannot be a member beside this node.
    pub(in crate::network) fn too_old(&self, peer: &str) -> Option<Reason> {
        let (own, previous) = (Release::OWN, Release::PREVIOUS);
        (self.release < Some(previous)).then(|| {
            let text = format!(
                "`{peer}` runs a release that is too old to be mixed with {own}: upgrade all nodes \
                 to {previous} first, or stop all nodes and upgrade them together"
            );
            Reason::new(Cause::TooOld, text)
        })
    }
}

/// A connection's first message, and what its sender reports about itself.
#[derive(Debug)]
pub(in crate::network) struct FirstFrame<T> {
    pub(in crate::network) message: T,
    /// Empty if nothing follows the message, as after a refusal.
    pub(in crate::network) sender: Introduction,
}

impl<T: DeserializeOwned> FirstFrame<T> {
    pub(in crate::network) fn decode(frame: &[u8]) -> io::Result<Self> {
        let (message, rest) = split(frame)?;
        let sender = match json_at_end(rest) {
            Some(json) => serde_json::from_slice(json)?,
            None => Introduction::default(),
        };
        Ok(Self { message, sender })
    }
}

fn json_at_end(bytes: &[u8]) -> Option<&[u8]> {
    let (before, length) = bytes.strip_suffix(END_MARK)?.split_last_chunk()?;
    let length = usize::from(u16::from_be_bytes(*length));
    before.get(before.len().checked_sub(length)?..)
}

fn encode<T: Serialize>(message: &T, sender: &Introduction) -> io::Result<Vec<u8>> {
    let mut frame = Vec::with_capacity(USUAL_BYTES);
    encoding::append(message, &mut frame)?;
    let json = serde_json::to_vec(sender)?;
    let length = u16::try_from(json.len()).map_err(io::Error::other)?;
    frame.extend([&json[..], &length.to_be_bytes(), END_MARK].concat());
    Ok(frame)
}

/// Sends a connection's first frame.
pub(in crate::network) async fn send_introduced<T: Serialize>(
    connection: &mut Connection,
    message: &T,
    local: &LocalNode,
) -> io::Result<()> {
    let frame = encode(message, &Introduction::of(local))?;
    connection.send(Bytes::from(frame)).await
}

/// Receives a first frame; the end of the connection is an error.
pub(in crate::network) async fn receive_introduced<T: DeserializeOwned>(
    connection: &mut Connection,
) -> io::Result<FirstFrame<T>> {
    FirstFrame::decode(&receive_frame(connection).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::OwnProcess;
    use crate::network::wire::HelloAck;

    fn read(frame: &[u8]) -> Introduction {
        FirstFrame::<HelloAck>::decode(frame).unwrap().sender
    }

    fn welcome(json: &str) -> Vec<u8> {
        let length = u16::try_from(json.len()).unwrap().to_be_bytes();
        [b"\x00", json.as_bytes(), &length, END_MARK].concat()
    }

    #[test]
    fn an_introduction_arrives_whole() {
        let member = LocalNode {
            raft: "h:1".to_owned(),
            voting: VotingMode::NonVoter,
            process: Some(OwnProcess::starting(None)),
            ..LocalNode::default()
        };
        for local in [member, LocalNode::default()] {
            let sent = Introduction::of(&local);
            assert_eq!(read(&encode(&HelloAck::Welcome, &sent).unwrap()), sent);
            assert_eq!(sent.too_old("n"), None);
        }
    }

    /// The next release must keep these names.
    #[test]
    fn a_later_release_may_add_fields() {
        let sender = read(&welcome(
            r#"{"release":[0,11,0],"highest_format":7,"is_non_voter":true,"raft":"h:1",
                "round_trip_ms":250,"memory":{"bytes":9,"capacity":4},"is_in_memory":true,
                "process":{"number":7,"uptime_ms":9},"unknown":[1]}"#,
        ));
        assert_eq!(sender.release.unwrap().to_string(), "0.11.0");
        assert_eq!(sender.raft.as_deref(), Some("h:1"));
        assert_eq!((sender.highest_format, sender.round_trip_ms), (7, 250));
        assert_eq!(sender.memory.unwrap().capacity, 4);
        assert!(sender.is_non_voter && sender.is_in_memory && sender.process.is_some());
        assert_eq!(sender.too_old("n"), None);
    }

    #[test]
    fn the_previous_release_has_other_bytes_before_its_introduction() {
        let frame = welcome(r#"{"release":[0,9,0],"highest_format":6}"#);
        let frame = [&frame[..1], b"\x01\xff\x06\x00", &frame[1..]].concat();
        assert_eq!(read(&frame).too_old("n"), None);
    }

    #[test]
    fn a_release_before_the_previous_one_is_refused() {
        for frame in [welcome(r#"{"release":[0,8,9]}"#), b"\x00".to_vec()] {
            let refusal = read(&frame).too_old("n").unwrap();
            assert_eq!(refusal.cause, Some(Cause::TooOld));
            assert!(refusal.text.contains("`n` runs a release that is too old"));
        }
    }

    #[test]
    fn the_end_of_a_message_is_no_mark() {
        let refusal = super::super::encode(&HelloAck::Refused("{}\0\x02conclave".into()));
        assert_eq!(read(&refusal.unwrap()), Introduction::default());
    }
}
