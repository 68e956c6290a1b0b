//! Answers heartbeats without waiting for a busy disk.
//!
//! openraft answers a heartbeat only once all earlier entries are on disk, so slow syncs would cost
//! the leader its quorum. But the response promises only that this node votes for no other
//! candidate during the lease. That holds as soon as openraft has extended the lease and the
//! leader's term is on disk. A restarted node honours any lease that it may have granted
//! ([`super::may_be_bound`]).

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::type_config::TypeConfigExt;

use super::Raft;
use crate::raft::TypeConfig;

/// Passes a heartbeat to openraft, and returns success early if only a disk sync delays the
/// response. Not for replication, where a response confirms that entries are durable.
///
/// # Errors
///
/// openraft has stopped.
pub async fn take_heartbeat(
    raft: &Raft,
    heartbeat: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>> {
    let (leader, arrived) = (heartbeat.vote, TypeConfig::now());
    let mut answer = std::pin::pin!(raft.append_entries(heartbeat));
    let is_promised = async {
        let prolonged = raft.with_raft_state(move |state| {
            *state.vote_ref() == leader && state.vote_last_modified() >= Some(arrived)
        });
        let is_on_disk = raft.watch_vote_progress().get() == Some(leader);
        is_on_disk && prolonged.await.unwrap_or(false)
    };
    tokio::select! {
        biased;
        answer = answer.as_mut() => return answer,
        true = is_promised => {}
    }
    // A refusal does not wait for the disk, so openraft would have sent it by now.
    let refusal = futures::FutureExt::now_or_never(answer);
    refusal.unwrap_or(Ok(AppendEntriesResponse::Success))
}
