//! The encoded forms of openraft's messages, by the rules of [`super::encoded`].
//!
//! The tests of their bytes are with the peer protocol, in `network/raft/messages.rs` of the program.

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use super::encoded::{Encodable, Encoded, EntryForm};
use super::{Entry, LogId, NodeId, TypeConfig, Vote};

#[derive(Debug, Serialize, Deserialize)]
pub struct AppendForm {
    vote: Encoded<Vote>,
    previous: Encoded<Option<LogId>>,
    entries: Vec<EntryForm>,
    committed: Encoded<Option<LogId>>,
}

impl Encodable for AppendEntriesRequest<TypeConfig> {
    type Form = AppendForm;

    fn to_form(&self) -> AppendForm {
        AppendForm {
            vote: Encoded(self.vote),
            previous: Encoded(self.prev_log_id),
            entries: self.entries.iter().map(Entry::to_form).collect(),
            committed: Encoded(self.leader_commit),
        }
    }

    fn from_form(form: AppendForm) -> Option<Self> {
        let vote = form.vote.0;
        let entries = form.entries.into_iter().map(Entry::from_form);
        // A replication task of an earlier term can pick up its node's commit index of a later
        // term. That index says nothing about the entries that the receiver got from this task.
        let is_of_this_leader = |id: &LogId| id.leader_id.term <= vote.leader_id.term;
        Some(Self {
            vote,
            prev_log_id: form.previous.0,
            entries: entries.collect::<Option<_>>()?,
            leader_commit: form.committed.0.filter(is_of_this_leader),
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AppendRefusalForm {
    Conflict(Encoded<LogId>),
    HigherVote(Encoded<Vote>),
}

impl Encodable for StreamAppendResult<TypeConfig> {
    type Form = Result<Encoded<Option<LogId>>, AppendRefusalForm>;

    fn to_form(&self) -> Self::Form {
        match self {
            Ok(matching) => Ok(Encoded(*matching)),
            Err(StreamAppendError::Conflict(id)) => Err(AppendRefusalForm::Conflict(Encoded(*id))),
            Err(StreamAppendError::HigherVote(vote)) => {
                Err(AppendRefusalForm::HigherVote(Encoded(*vote)))
            }
        }
    }

    fn from_form(form: Self::Form) -> Option<Self> {
        Some(match form {
            Ok(matching) => Ok(matching.0),
            Err(AppendRefusalForm::Conflict(id)) => Err(StreamAppendError::Conflict(id.0)),
            Err(AppendRefusalForm::HigherVote(vote)) => Err(StreamAppendError::HigherVote(vote.0)),
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct VoteRequestForm {
    vote: Encoded<Vote>,
    last_entry: Encoded<Option<LogId>>,
    is_transfer: bool,
}

impl Encodable for VoteRequest<TypeConfig> {
    type Form = VoteRequestForm;

    fn to_form(&self) -> VoteRequestForm {
        VoteRequestForm {
            vote: Encoded(self.vote),
            last_entry: Encoded(self.last_log_id),
            is_transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn from_form(form: VoteRequestForm) -> Option<Self> {
        Some(Self {
            vote: form.vote.0,
            last_log_id: form.last_entry.0,
            // Only a flag, which waives no lease: `Consensus::answer_vote` fills in the leader.
            leadership_transfer_from: form.is_transfer.then_some(form.vote.0),
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct VoteReplyForm {
    vote: Encoded<Vote>,
    is_granted: bool,
    last_entry: Encoded<Option<LogId>>,
}

impl Encodable for VoteResponse<TypeConfig> {
    type Form = VoteReplyForm;

    fn to_form(&self) -> VoteReplyForm {
        VoteReplyForm {
            vote: Encoded(self.vote),
            is_granted: self.vote_granted,
            last_entry: Encoded(self.last_log_id),
        }
    }

    fn from_form(form: VoteReplyForm) -> Option<Self> {
        Some(Self::new(form.vote.0, form.last_entry.0, form.is_granted))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TransferForm {
    from: Encoded<Vote>,
    to: NodeId,
    last_entry: Encoded<Option<LogId>>,
}

impl Encodable for TransferLeaderRequest<TypeConfig> {
    type Form = TransferForm;

    fn to_form(&self) -> TransferForm {
        TransferForm {
            from: Encoded(*self.from_leader()),
            to: *self.to_node_id(),
            last_entry: Encoded(self.last_log_id().copied()),
        }
    }

    fn from_form(form: TransferForm) -> Option<Self> {
        Some(Self::new(form.from.0, form.to, form.last_entry.0))
    }
}

/// Each variant has the expected value, then the actual one.
#[derive(Debug, Serialize, Deserialize)]
pub enum TransferRefusalForm {
    VoteChanged(Encoded<Vote>, Encoded<Vote>),
    LogNotSynced(Encoded<Option<LogId>>, Encoded<Option<LogId>>),
}

impl Encodable for TransferLeaderResponse<TypeConfig> {
    type Form = Result<(), TransferRefusalForm>;

    fn to_form(&self) -> Self::Form {
        self.clone().map_err(|refusal| match refusal {
            TransferLeaderError::VoteChanged { expected, actual } => {
                TransferRefusalForm::VoteChanged(Encoded(expected), Encoded(actual))
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                TransferRefusalForm::LogNotSynced(Encoded(expected), Encoded(actual))
            }
        })
    }

    fn from_form(form: Self::Form) -> Option<Self> {
        Some(form.map_err(|refusal| match refusal {
            TransferRefusalForm::VoteChanged(Encoded(expected), Encoded(actual)) => {
                TransferLeaderError::VoteChanged { expected, actual }
            }
            TransferRefusalForm::LogNotSynced(Encoded(expected), Encoded(actual)) => {
                TransferLeaderError::LogNotFlushed { expected, actual }
            }
        }))
    }
}

impl Encodable for SnapshotResponse<TypeConfig> {
    type Form = Encoded<Vote>;

    fn to_form(&self) -> Encoded<Vote> {
        Encoded(self.vote)
    }

    fn from_form(form: Encoded<Vote>) -> Option<Self> {
        Some(Self::new(form.0))
    }
}
