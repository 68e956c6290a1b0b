//! Submits proposals to Raft, and translates its errors.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_state::Command;
use futures::{StreamExt, stream};
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, ForwardReason, ForwardToLeader, RaftError,
};
use openraft::raft::WriteOption;

use super::{AppliedProposal, Consensus, ProposeError};
use crate::node::write::proposals::Outcomes;
use crate::raft::{Payload, TypeConfig};
use crate::storage::{WriterRole, encoded_size};

impl Consensus {
    /// Stops waiting for the outcomes of submitted commands. A former leader with a stalled disk
    /// never learns them, and its clients should turn to the new leader.
    pub(in crate::node) fn abandon_proposals(&self) {
        self.abandoned.notify_waiters();
    }

    /// Submits commands to Raft as one batch. The stream yields one outcome per command, in order.
    pub(in crate::node) async fn submit(&self, commands: Vec<Command>) -> Outcomes {
        let count = commands.len();
        let mut abandoned = Box::pin(self.abandoned.clone().notified_owned());
        let has_room = tokio::select! {
            biased;
            () = self.syncs.wait_for_room() => true,
            () = &mut abandoned => false,
        };
        if !has_room || self.pauses.load(Ordering::SeqCst) > 0 {
            return Box::pin(stream::iter(vec![Err(ProposeError::Busy); count]));
        }
        let commands: Vec<_> = commands.into_iter().map(Arc::new).collect();
        let bytes = commands
            .iter()
            .map(|it| encoded_size(&Payload::Normal(it.clone())))
            .sum();
        let Some(admitted) = self.disk.admit(count, bytes, WriterRole::Leader) else {
            return Box::pin(stream::iter(vec![Err(ProposeError::DiskFull); count]));
        };
        let written = self
            .raft
            .client_write_many(commands, WriteOption::default());
        match written.await {
            Ok(outcomes) => Box::pin(outcomes.take_until(abandoned).map(move |outcome| {
                // The disk space stays reserved until all outcomes are known.
                let _admitted = &admitted;
                match outcome {
                    Ok(Ok(written)) => Ok(AppliedProposal {
                        index: written.log_id.index(),
                        term: written.log_id.leader_id.term,
                        outcome: written.response,
                    }),
                    Ok(Err(error)) => Err(propose_error(RaftError::APIError(error))),
                    Err(fatal) => Err(ProposeError::Unknown(fatal.to_string())),
                }
            })),
            Err(fatal) => {
                let stopped = ProposeError::Unknown(fatal.to_string());
                Box::pin(stream::iter(vec![Err(stopped); count]))
            }
        }
    }
}

type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

pub(super) fn propose_error(error: WriteError) -> ProposeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => not_appended(&forward),
        RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_)) => {
            ProposeError::Unknown(error.to_string())
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ProposeError::Busy,
        RaftError::APIError(error) => ProposeError::Refused(error.to_string()),
        // Raft has stopped, but other nodes may still commit the entries that it appended.
        RaftError::Fatal(error) => ProposeError::Unknown(error.to_string()),
    }
}

fn not_appended(forward: &ForwardToLeader<TypeConfig>) -> ProposeError {
    match forward.reason {
        ForwardReason::NotLeader => ProposeError::NotLeader,
        ForwardReason::LeaseExpired | ForwardReason::LeadershipTransfer => ProposeError::Busy,
    }
}
