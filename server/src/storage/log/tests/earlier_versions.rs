//! Versions up to 0.4.0 keep their log with the crate raft-log. Each side reads the other's files.

use std::io::{Read, Write};
use std::sync::{Arc, mpsc};

use raft_log::api::raft_log_writer::RaftLogWriter as _;
use raft_log::{Config, RaftLog, codeq};

use super::*;
use crate::raft::encoded::{Encodable, Encoded};
use crate::raft::{LogId, Payload};
use crate::storage::codec;
use crate::storage::log_facts::LogBounds;
use crate::util::testing::rounds;

/// A field as those versions encode it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct WalField<T>(T);

impl<T: Encodable> codeq::Encode for WalField<T> {
    fn encode<W: Write>(&self, mut out: W) -> io::Result<usize> {
        let body = codec::encode(&self.0.to_form())?;
        let length = (body.len() as u32).to_be_bytes();
        out.write_all(&[&length, &crc32fast::hash(&length).to_be_bytes(), &body[..]].concat())?;
        Ok(8 + body.len())
    }
}

impl<T: Encodable> codeq::Decode for WalField<T> {
    fn decode<R: Read>(mut input: R) -> io::Result<Self> {
        let (mut length, mut checksum) = ([0; 4], [0; 4]);
        input.read_exact(&mut length)?;
        input.read_exact(&mut checksum)?;
        if crc32fast::hash(&length).to_be_bytes() != checksum {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        input.read_exact(&mut body)?;
        codec::decode(&body).map(|Encoded(value)| Self(value))
    }
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct WalTypes;

impl raft_log::Types for WalTypes {
    type LogId = WalField<LogId>;
    type LogPayload = WalField<Payload>;
    type Vote = WalField<Vote>;
    type UserData = ();
    type Callback = mpsc::SyncSender<io::Result<()>>;

    fn log_index(id: &WalField<LogId>) -> u64 {
        id.0.index()
    }

    fn payload_size(_: &WalField<Payload>) -> u64 {
        1
    }
}

/// Checks that raft-log reads `model`, and lets it write further groups.
pub(super) fn continue_with_raft_log(folder: &Path, model: &mut LogModel, random: &mut Xorshift) {
    let mut config = Config::new(folder.to_str().unwrap());
    config.wal.chunk_max_size = Some(SMALL.bytes as usize);
    config.wal.read_buffer_size = Some(4_096);
    let mut log = RaftLog::<WalTypes>::open(Arc::new(config)).unwrap();
    let state = log.log_state();
    let [purged, last, committed] =
        [state.purged(), state.last(), state.committed()].map(|id| id.map(|id| id.0));
    assert_eq!(
        LogBounds {
            purged,
            last,
            committed
        },
        model.summary.bounds
    );
    assert_eq!(state.vote().map(|vote| vote.0), model.summary.vote);
    let entries = log.read(0, u64::MAX).map(Result::unwrap);
    let entries = entries.map(|(WalField(log_id), WalField(payload))| Entry { log_id, payload });
    assert_eq!(Vec::from_iter(entries), model.entries);

    for record in (0..random.below(12)).flat_map(|_| model.next_group(random)) {
        let written = match record {
            LogRecord::Vote(vote) => log.save_vote(WalField(vote)),
            LogRecord::Entry(id, payload) => log.append([(WalField(id), WalField(payload))]),
            LogRecord::Commit(id) => log.commit(WalField(id)),
            LogRecord::TruncateAfter(last) => log.truncate(last.map_or(0, |id| id.index() + 1)),
            LogRecord::Purge(upto) => log.purge(WalField(upto)),
            LogRecord::Mark(..) | LogRecord::State(_) => unreachable!("Raft writes neither"),
        };
        written.unwrap();
    }
    log.flush(true, None).unwrap();
    log.wait_worker_idle().unwrap();
}

#[test]
fn both_sides_read_and_continue_the_random_logs_of_the_other() {
    let mut random = random();
    for first in 0..rounds(250) {
        let (mut folder, mut model) = (scratch(), LogModel::default());
        for turn in first..first + 8 {
            // A copy has no lock that the last turn may still hold.
            folder = folder_with(&image_of(folder.path()));
            if turn % 2 == 0 {
                continue_with_raft_log(folder.path(), &mut model, &mut random);
                continue;
            }
            let mut log = open(folder.path()).unwrap();
            assert_eq!(LogModel::of(&log), model);
            for _ in 0..random.below(12) {
                write(
                    &mut log,
                    &model.next_group(&mut random),
                    random.below(2) == 0,
                );
            }
            if random.below(2) == 0 {
                log.close().unwrap();
            }
        }
    }
}
