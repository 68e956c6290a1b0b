//! Records in the lower bound what the cluster has shown about a directory. A later start may find no
//! leader, and must still not vote. A replaced id needs no record: it counts in no quorum.

use conclave_base::runtime;
use conclave_core::storage::{Identity, LowerBound};

use super::advice;
use super::decision::FaultCause;
use super::evidence::IdFault;
use super::inquiry::Findings;
use crate::identity::parts::NodeParts;

/// Records an older copy or a log that is ahead. The log must be closed, and end at `last_index`.
pub(crate) async fn record(
    parts: &NodeParts<'_>,
    identity: &Identity,
    fault: &IdFault,
    last_index: u64,
) {
    let change = |bound: &mut LowerBound| {
        bound.members.clone_from(&fault.members);
        bound.ahead = fault.cause == FaultCause::Ahead;
        if fault.cause == FaultCause::OlderCopy {
            // The bound lies beyond the log, because the copy may have entries of its own.
            bound.position.commit_index = fault.acknowledged.max(last_index + 1);
            bound.older_copy = true;
        }
    };
    change_bound(parts, identity, change).await;
}

/// Records that the directory is a copy. Returns the error with which the node ends.
pub(crate) async fn end_copy(
    parts: &NodeParts<'_>,
    identity: &Identity,
    findings: &Findings,
) -> anyhow::Error {
    let (name, original, here) = (&identity.name, &findings.address, &parts.config.http);
    change_bound(parts, identity, |it| {
        it.original_at = Some(original.clone())
    })
    .await;
    let reason = format!("`{name}` runs at {original} and would also run at {here}");
    match parts.directory {
        Some(directory) => anyhow::Error::msg(advice::for_copy(directory.path(), &reason)),
        None => anyhow::anyhow!("this process is a copy: {reason}. Start it with another -id"),
    }
}

async fn change_bound(
    parts: &NodeParts<'_>,
    identity: &Identity,
    change: impl FnOnce(&mut LowerBound),
) {
    let Some(path) = parts.directory.map(|it| it.path().to_owned()) else {
        return;
    };
    let mut bound = LowerBound::of(&path, identity).unwrap_or_else(|| LowerBound::empty(identity));
    change(&mut bound);
    if let Err(error) = runtime::blocking(move || bound.write(&path))
        .await
        .flatten()
    {
        tracing::error!(
            "cannot write the file `lower-bound`: {error}. Do not start this data directory again: \
             a later start may use its id"
        );
    }
}
