//! Examines the data directory at a start, and collects the facts for [`super::decision`].

use std::io;
use std::path::Path;
use std::time::Duration;

use conclave_shared::MemberAddress;

use super::advice;
use super::decision::DirectoryState;
use super::healing::LostData;
use crate::formation::SeekerState;
use crate::metrics::Metrics;
use crate::raft::{Member, NodeId};
use crate::runtime::clock;
use crate::storage::{
    DataDirectory, DirectoryError, Formation, HealingRecord, Identity, LowerBound, OpenError,
    Storage, last_known_members,
};

/// How long the tasks of a stopped node may take to close its log.
const LOG_CLOSE_WAIT: Duration = Duration::from_secs(5);
const LOG_CLOSE_PAUSE: Duration = Duration::from_millis(10);

/// The contents of a data directory.
pub(super) struct Survey {
    pub(super) state: DirectoryState,
    /// The error for the operator, if the decision is to stop.
    pub(super) refusal: String,
    pub(super) identity: Option<Identity>,
    /// `None` if the Raft files cannot be used.
    pub(super) storage: Option<Storage>,
    pub(super) seeking: Option<SeekerState>,
    pub(super) lost: Option<LostData>,
}

impl Survey {
    pub(super) const fn new(state: DirectoryState, refusal: String) -> Self {
        Self {
            state,
            refusal,
            identity: None,
            storage: None,
            seeking: None,
            lost: None,
        }
    }

    /// Reads a directory that must belong to the node `name`, if one is given.
    pub(super) async fn of(
        directory: &DataDirectory,
        name: Option<&str>,
        metrics: &Metrics,
    ) -> anyhow::Result<Self> {
        let path = directory.path();
        let identity = match directory.identity(name) {
            Ok(Some(identity)) => identity,
            Ok(None) => return without_identity(directory, metrics).await,
            Err(error @ DirectoryError::IdentityDamaged { .. }) => {
                return Ok(identity_lost(path, &error));
            }
            Err(error) => return Err(error.into()),
        };
        let mut survey = if identity.formation == Formation::Removed {
            removed(directory, &identity, metrics).await?
        } else {
            match open(directory, Some(&identity), metrics).await {
                Ok(storage) => readable(path, &identity, storage),
                Err(OpenError::Damaged(reason)) => damaged(path, &identity, reason),
                Err(OpenError::Other(error)) => return Err(error.into()),
            }
        };
        if survey.state == DirectoryState::Invited {
            survey = survey.with_pledge(directory)?;
        }
        survey.identity = Some(identity);
        Ok(survey)
    }

    /// Adds the state of an unfinished cluster formation.
    fn with_pledge(mut self, directory: &DataDirectory) -> anyhow::Result<Self> {
        self.seeking = directory.seeking()?;
        if let Some(pledged) = self.seeking.as_ref().filter(|kept| !kept.leads()) {
            self.state = DirectoryState::Pledged;
            self.refusal = format!(
                "the data directory is pledged to `{}` at {}, which may count it as a founding \
                 member: start with -cluster or -discover as before, or use an empty directory",
                pledged.pledge.name, pledged.pledge.raft
            );
        }
        Ok(self)
    }
}

/// Opens the storage, retrying while the log is in use. This process holds the directory lock, so
/// only tasks of a node that has just stopped can have the log open.
pub(in crate::app) async fn open(
    directory: &DataDirectory,
    identity: Option<&Identity>,
    metrics: &Metrics,
) -> Result<Storage, OpenError> {
    let bound = identity.and_then(|identity| LowerBound::of(directory.path(), identity));
    let position = bound.map(|bound| bound.position).unwrap_or_default();
    let until = clock::now() + LOG_CLOSE_WAIT;
    loop {
        match Storage::open_verified(directory, position, metrics.clone()) {
            Err(OpenError::Other(error))
                if error.kind() == io::ErrorKind::WouldBlock && clock::now() < until =>
            {
                tokio::time::sleep(LOG_CLOSE_PAUSE).await;
            }
            opened => return opened,
        }
    }
}

async fn without_identity(directory: &DataDirectory, metrics: &Metrics) -> anyhow::Result<Survey> {
    let path = directory.path();
    let storage = match open(directory, None, metrics).await {
        Ok(storage) if storage.log.is_unused() && storage.last_index()? == 0 => storage,
        Err(OpenError::Other(error)) => return Err(error.into()),
        _ => {
            return Ok(identity_lost(
                path,
                &DirectoryError::IdentityLost(path.to_owned()),
            ));
        }
    };
    let former = LowerBound::read(path).inspect(|bound| {
        let cluster = &bound.cluster_id;
        tracing::warn!(
            "`{}` held data of cluster {cluster}, which is gone",
            path.display()
        );
    });
    let former = former.filter(|bound| bound.members.len() > 1);
    let mut survey = if let Some(bound) = former {
        let refusal = format!(
            "data directory `{}` belonged to a member of cluster {}, and has lost its identity and \
             its log. Start the node with -join and a member's address. To found a new cluster, \
             use an empty directory",
            path.display(),
            bound.cluster_id
        );
        Survey::new(DirectoryState::Emptied, refusal)
    } else {
        Survey::new(DirectoryState::Empty, String::new())
    };
    survey.storage = Some(storage);
    survey.with_pledge(directory)
}

fn identity_lost(path: &Path, error: &DirectoryError) -> Survey {
    let bound = LowerBound::read(path);
    let (id, members) = bound.map(|it| (it.node_id, it.members)).unwrap_or_default();
    let refusal = format!("{error}. {}", advice::after_damage(path, id, &members));
    Survey::new(DirectoryState::IdentityLost, refusal)
}

/// No quorum depends on a removed node that was only ever invited: it never saw itself in a committed
/// membership, and no membership in its log makes it a voter.
async fn removed(
    directory: &DataDirectory,
    identity: &Identity,
    metrics: &Metrics,
) -> anyhow::Result<Survey> {
    let error = DirectoryError::Removed {
        path: directory.path().to_owned(),
        name: identity.name.clone(),
        cluster: identity.cluster,
    };
    let mut state = DirectoryState::Removed;
    if identity.unconfirmed {
        match open(directory, Some(identity), metrics).await {
            Ok(storage) => {
                if storage.log.never_voted(identity.id).await? {
                    state = DirectoryState::NeverAdded;
                }
                storage.log.close().await;
            }
            Err(OpenError::Damaged(_)) => {}
            Err(OpenError::Other(error)) => return Err(error.into()),
        }
    }
    Ok(Survey::new(state, error.to_string()))
}

/// If a join was interrupted before the first log entry, the node has never voted or acknowledged
/// anything. Its id is then safe to discard, and the next join assigns a new one.
fn readable(path: &Path, identity: &Identity, storage: Storage) -> Survey {
    let survey = if identity.formation == Formation::Joined && storage.log.is_unused() {
        let refusal = format!(
            "data directory `{}` was invited to cluster {} as `{}`, but the join was never \
             finished. Start the node with -join and a member's address, or with its previous \
             flags. The directory holds no data, so you can also empty it",
            path.display(),
            identity.cluster,
            identity.name
        );
        Survey::new(DirectoryState::Invited, refusal)
    } else {
        Survey::new(DirectoryState::Intact, String::new())
    };
    Survey {
        storage: Some(storage),
        ..survey
    }
}

fn damaged(path: &Path, identity: &Identity, mut reason: String) -> Survey {
    let bound = LowerBound::of(path, identity);
    let is_older_copy = bound.as_ref().is_some_and(|bound| bound.older_copy);
    let recorded = bound.map(|it| it.members).filter(|it| !it.is_empty());
    let is_recorded = recorded.is_some();
    let members = recorded.unwrap_or_else(|| earlier_members(path, identity));
    let mut healings = HealingRecord::all_in(path).into_iter();
    let mut refusal = reason.clone();
    let state = if is_older_copy {
        reason = format!("the data directory `{}` is an older copy", path.display());
        DirectoryState::OlderCopy
    } else if is_recorded && members.iter().all(|member| member.id == identity.id) {
        DirectoryState::DamagedSoleMember
    } else if let Some(earlier) = healings.find(|healing| !healing.older_copy) {
        refusal = format!(
            "{reason}. This node has healed from damage before, so check its disk. It heals again \
             once you have moved `{}` away",
            earlier.folder.display()
        );
        DirectoryState::DamagedAgain
    } else if members.is_empty() {
        DirectoryState::DamagedWithoutMembers
    } else {
        DirectoryState::Damaged
    };
    let advice = advice::after_damage(path, identity.id, &members);
    Survey {
        lost: Some(LostData {
            reason,
            is_older_copy,
            members,
        }),
        ..Survey::new(state, format!("{refusal}. {advice}"))
    }
}

/// Returns the members of the snapshot, or else the founders, for a directory without a bound. Both
/// may be outdated, so a membership of only this node counts as unknown.
fn earlier_members(path: &Path, identity: &Identity) -> Vec<MemberAddress> {
    let address = |id: NodeId, member: &Member| MemberAddress {
        node: member.name.clone(),
        id,
        http: member.http.clone(),
        raft: member.raft.clone(),
        voter: true,
    };
    let founders = identity.founding.iter().flat_map(|it| &it.founders);
    let founders = founders.map(|it| address(it.id, &it.member)).collect();
    let mut sources = [last_known_members(path).unwrap_or_default(), founders].into_iter();
    let has_peer = |members: &Vec<MemberAddress>| members.iter().any(|it| it.id != identity.id);
    sources.find(has_peer).unwrap_or_default()
}
