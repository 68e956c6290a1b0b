//! The first frame of a connection: a message, and then what the sender reports about itself.

use std::io;

use bytes::Bytes;
use futures::SinkExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Announcement, Connection, Introduction, LocalNode, USUAL_BYTES, receive_frame, split};
use crate::network::dial::restarts::ProcessReport;
use crate::node::VotingMode;
use crate::raft::NodeId;
use crate::state::{FIRST_FORMAT, HIGHEST_FORMAT};
use crate::util::encoding;

/// Precedes the sender's highest data format, at the end of a first frame. It is an invalid string,
/// so version 0.2.0 cannot take it for an [`Introduction`].
const FORMAT_MARK: [u8; 2] = [0x01, 0xff];
/// Follows the [`ProcessReport`] of a member without a disk. Versions before 0.9.0 neither send nor
/// read it.
const IN_MEMORY: u8 = 1;

/// A first frame and the sender's introduction, if any.
#[derive(Debug)]
pub(in crate::network) struct FirstFrame<T> {
    pub(in crate::network) message: T,
    pub(in crate::network) introduction: Option<Introduction>,
    announcement: Option<Announcement>,
    pub(in crate::network) highest_format: u8,
    pub(in crate::network) voting: VotingMode,
    pub(in crate::network) process: Option<ProcessReport>,
    pub(in crate::network) is_in_memory: bool,
}

impl<T: DeserializeOwned> FirstFrame<T> {
    fn decode(frame: &[u8]) -> io::Result<Self> {
        let (message, rest) = split(frame)?;
        let (introduction, after) = split(rest).ok().unzip();
        let (announcement, last) = after.and_then(|after| split(after).ok()).unzip();
        let format = last.unwrap_or(rest).strip_prefix(&FORMAT_MARK);
        let (process, end) = format.and_then(|it| split(it.get(2..)?).ok()).unzip();
        Ok(Self {
            message,
            introduction,
            announcement,
            highest_format: format
                .and_then(<[u8]>::first)
                .map_or(FIRST_FORMAT, |it| *it),
            voting: match format.and_then(|it| it.get(1)) {
                None => VotingMode::EarlierVersion,
                Some(0) => VotingMode::MayVote,
                Some(_) => VotingMode::NonVoter,
            },
            process,
            is_in_memory: end.and_then(<[u8]>::first) == Some(&IN_MEMORY),
        })
    }

    /// Returns a refusal if the sender, named `peer`, cannot read the cluster's data format.
    pub(in crate::network) fn too_old(&self, peer: &str, local: &LocalNode) -> Option<String> {
        let format = local.state.as_ref()?.read(|view| view.state.format());
        (self.highest_format < format).then(|| {
            format!(
                "the cluster has data format {format}, and `{peer}` runs a version that reads only \
                 format {0}: upgrade `{peer}`, or found a new cluster with -initial-format {0}",
                self.highest_format
            )
        })
    }

    /// Records the memory limit of the sender, which is member `id`.
    pub(in crate::network) fn note_memory(&self, id: NodeId, local: &LocalNode) {
        match self.announcement {
            Some(announcement) => local.memory.note(id, announcement.memory),
            None => local.memory.forget(id),
        }
    }
}

/// Sends a connection's first frame, with this version's highest data format, and then 1 for a
/// non-voter or else 0. A member adds its `Introduction` and `Announcement` before that, and its
/// `ProcessReport` after it.
pub(in crate::network) async fn send_introduced<T: Serialize>(
    connection: &mut Connection,
    message: &T,
    local: &LocalNode,
) -> io::Result<()> {
    let mut frame = Vec::with_capacity(USUAL_BYTES);
    encoding::append(message, &mut frame)?;
    if !local.raft.is_empty() {
        let memory = local.memory.own();
        encoding::append(
            &(Introduction::of(local), Announcement { memory }),
            &mut frame,
        )?;
    }
    let is_non_voter = local.voting == VotingMode::NonVoter;
    frame.extend(
        FORMAT_MARK
            .into_iter()
            .chain([HIGHEST_FORMAT, is_non_voter.into()]),
    );
    if let Some(process) = local.process {
        encoding::append(&process.report(), &mut frame)?;
        frame.extend(process.is_in_memory.then_some(IN_MEMORY));
    }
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
    use conclave_shared::memory_limit::MemoryLimit;

    use super::*;
    use crate::network::wire::HelloAck;

    #[test]
    fn a_first_frame_may_end_after_each_of_its_parts() {
        let frame = b"\x00\x03h:1\x32\x01\xac\x02\x07";
        let read = |length: usize| {
            let first = FirstFrame::<HelloAck>::decode(&frame[..length]).unwrap();
            (first.introduction.map(|it| it.raft), first.announcement)
        };
        let memory = Some(MemoryLimit {
            bytes: 300,
            capacity: 7,
        });
        let raft = Some("h:1".to_owned());
        assert_eq!(read(1), (None, None));
        assert_eq!(read(6), (raft.clone(), None), "version 0.2.0");
        assert_eq!(read(frame.len()), (raft, Some(Announcement { memory })));
    }

    #[test]
    fn the_format_ends_the_first_frame_of_members_and_of_other_nodes() {
        let read = |frame: &[u8]| {
            let first = FirstFrame::<HelloAck>::decode(frame).unwrap();
            (first.introduction.is_some(), first.highest_format)
        };
        assert_eq!(read(b"\x00"), (false, 3));
        assert_eq!(read(b"\x00\x03h:1\x32"), (true, 3));
        assert_eq!(read(b"\x00\x01\xff\x04"), (false, 4));
        assert_eq!(read(b"\x00\x03h:1\x32\x00\x01\xff\x04"), (true, 4));
    }

    #[test]
    fn the_process_follows_the_voting_mode() {
        let read = |frame: &[u8]| FirstFrame::<HelloAck>::decode(frame).unwrap().process;
        assert_eq!(read(b"\x00\x03h:1\x32\x00\x01\xff\x05\x00"), None);
        assert!(read(b"\x00\x03h:1\x32\x00\x01\xff\x05\x00\x07\x09").is_some());
    }

    #[test]
    fn the_voting_mode_follows_the_format() {
        let read = |frame: &[u8]| FirstFrame::<HelloAck>::decode(frame).unwrap().voting;
        for start in [&b"\x00"[..], b"\x00\x03h:1\x32\x00"] {
            let ending = |end: &[u8]| read(&[start, end].concat());
            assert_eq!(ending(b""), VotingMode::EarlierVersion);
            assert_eq!(ending(b"\x01\xff\x05"), VotingMode::EarlierVersion);
            assert_eq!(ending(b"\x01\xff\x05\x00"), VotingMode::MayVote);
            assert_eq!(ending(b"\x01\xff\x05\x01"), VotingMode::NonVoter);
        }
    }
}
