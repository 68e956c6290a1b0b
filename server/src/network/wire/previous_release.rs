//! The parts of frames that exist only for members of 0.8.0. `docs/internals/peers.md` lists all such
//! code.
//!
//! That release introduces itself by positional fields after the first message:
//!
//! 1. its Raft address, `-round-trip` and memory limit, if it is a member;
//! 2. [`FORMAT_MARK`], its highest data format, and whether it is a non-voter;
//! 3. its process, if it is a member that speaks for its id.

use std::io;

use super::release::Release;
use super::{Introduction, split};
use crate::util::encoding;

/// An invalid string, so it cannot be taken for a Raft address.
const FORMAT_MARK: [u8; 2] = [0x01, 0xff];

/// Follows each call. Without it, 0.8.0 never replies to a read with an index instead of the value.
pub(in crate::network) const TAKES_INDEX: u8 = 1;

/// Appends the positional fields. 0.8.0 takes what follows for a process if there is none, but
/// records a process only for a member's id.
pub(super) fn write_introduction(sender: &Introduction, frame: &mut Vec<u8>) -> io::Result<()> {
    if let Some(raft) = &sender.raft {
        encoding::append(&(raft, sender.round_trip_ms, sender.memory), frame)?;
    }
    let ability = (FORMAT_MARK, sender.highest_format, sender.is_non_voter);
    encoding::append(&ability, frame)?;
    if let Some(process) = sender.process {
        encoding::append(&process, frame)?;
    }
    Ok(())
}

/// Reads the positional fields. Older releases end earlier, and get no release.
pub(super) fn read_introduction(mut bytes: &[u8]) -> Introduction {
    let mut sender = Introduction::default();
    if let Ok(((raft, round_trip_ms, memory), rest)) = split(bytes) {
        (sender.raft, sender.round_trip_ms, sender.memory) = (Some(raft), round_trip_ms, memory);
        bytes = rest;
    }
    let Ok(((FORMAT_MARK, highest_format, is_non_voter), rest)) = split(bytes) else {
        return sender;
    };
    (sender.highest_format, sender.is_non_voter) = (highest_format, is_non_voter);
    sender.process = split(rest).ok().map(|(process, _)| process);

    // Only a member shows the difference to older releases. Other nodes are checked once they are members.
    if sender.process.is_some() || sender.raft.is_none() {
        sender.release = Some(Release::PREVIOUS);
    }
    sender
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: &[u8] = b"\x03h:1\x32\x01\xac\x02\x07\x01\xff\x05\x01\x07\x09";
    const EMPTY_NODE: &[u8] = b"\x01\xff\x05\x00";

    #[test]
    fn the_fields_have_the_bytes_of_the_previous_release() {
        for bytes in [MEMBER, EMPTY_NODE] {
            let (sender, mut written) = (read_introduction(bytes), Vec::new());
            assert_eq!(sender.release, Some(Release::PREVIOUS));
            write_introduction(&sender, &mut written).unwrap();
            assert_eq!(written, bytes);
        }
        let member = read_introduction(MEMBER);
        assert_eq!(member.raft.as_deref(), Some("h:1"));
        assert_eq!((member.round_trip_ms, member.highest_format), (50, 5));
        assert_eq!(member.memory.unwrap().bytes, 300);
        assert!(member.is_non_voter);
    }

    #[test]
    fn a_member_whose_fields_end_earlier_has_no_release() {
        for length in 0..MEMBER.len() {
            assert_eq!(read_introduction(&MEMBER[..length]).release, None);
        }
    }
}
