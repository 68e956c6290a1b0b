//! Examines the data directory at a start, and collects the facts for [`super::decision`].

use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use conclave_base::runtime::clock;
use conclave_base::util::shell::quoted;
use conclave_core::formation::SeekerState;
use conclave_core::metrics::Metrics;
use conclave_core::raft::{Member, NodeId};
use conclave_core::storage::{
    DataDirectory, DirectoryError, Formation, HealingRecord, Identity, LowerBound, OpenError,
    ResetRecord, Storage, delete_command, last_known_members, reset_command,
};
use conclave_shared::MemberAddress;

use super::advice;
use super::decision::{DirectoryState, FaultCause};
use super::evidence::IdFault;

/// How long the tasks of a stopped node may take to close its log.
const LOG_CLOSE_WAIT: Duration = Duration::from_secs(5);
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The contents of a data directory.
pub(crate) struct Survey {
    pub(super) state: DirectoryState,
    /// The error for the operator, if the decision is to stop.
    pub(super) refusal: String,
    pub(super) identity: Option<Identity>,
    /// `None` if the Raft files cannot be used.
    pub(super) storage: Option<Storage>,
    pub(super) seeking: Option<SeekerState>,
    /// Set if the files alone show that the id must not be used again.
    pub(super) lost: Option<IdFault>,
    /// The name under which a reset node must join.
    reset_name: Option<String>,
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
            reset_name: None,
        }
    }

    /// Returns the survey of a node without a data directory.
    pub(super) fn in_memory() -> Self {
        Self {
            storage: Some(Storage::in_memory()),
            ..Self::new(DirectoryState::Empty, String::new())
        }
    }

    /// Returns the node's name, if the directory has one.
    pub(crate) fn name(&self) -> Option<&str> {
        let name = self.identity.as_ref().map(|it| it.name.as_str());
        match self.state {
            DirectoryState::Reset => self.reset_name.as_deref(),
            DirectoryState::Invited | DirectoryState::Detached => None,
            _ => name,
        }
    }

    /// Returns true if the node has not been a member with this directory.
    pub(crate) const fn is_new(&self) -> bool {
        use DirectoryState::{Detached, Empty, Invited, Pledged};
        matches!(self.state, Empty | Pledged | Invited | Detached)
    }

    /// Reads a directory that must belong to the node `name`, if one is given.
    pub(super) async fn of(
        directory: &DataDirectory,
        name: Option<&str>,
        metrics: &Metrics,
    ) -> anyhow::Result<Self> {
        let survey = Self::of_files(directory, name, metrics).await?;
        survey.with_reset(directory.path(), name)
    }

    async fn of_files(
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
        let mut survey = if let Some(survey) = marked(path, &identity) {
            survey
        } else if identity.formation == Formation::Removed {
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

    /// Applies the record of `conclave reset`, which lasts until the node is a member again.
    fn with_reset(mut self, path: &Path, name: Option<&str>) -> anyhow::Result<Self> {
        if !self.is_new() || self.state == DirectoryState::Pledged {
            return Ok(self);
        }
        let shown = path.display();
        let record = ResetRecord::read(path).with_context(|| {
            format!(
                "cannot read `reset.json` in `{shown}`: run `{}` again",
                reset_command(path)
            )
        })?;
        let Some(record) = record else {
            return Ok(self);
        };
        // A copy that is reset under a new name may still have its original's flags.
        if let (Some(found), Some(requested)) = (&record.name, name) {
            anyhow::ensure!(
                found == requested,
                "data directory `{shown}` was reset for the node `{found}`, not `{requested}`; start \
                 it with -id {}",
                quoted(found.as_bytes())
            );
        }
        self.state = DirectoryState::Reset;
        self.reset_name = record.name;
        self.refusal = format!(
            "data directory `{shown}` was reset, so its node founds no cluster. Start it with -join \
             and a member's address, or name the other nodes with -cluster or -discover"
        );
        Ok(self)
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
pub(crate) async fn open(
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
                tokio::time::sleep(LOG_POLL_INTERVAL).await;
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
             its log. Start the node with -join and a member's address, and with a new -id if \
             another machine now has its name. To found a new cluster, use an empty directory",
            path.display(),
            bound.cluster_id
        );
        Survey::new(DirectoryState::Detached, refusal)
    } else {
        Survey::new(DirectoryState::Empty, String::new())
    };
    survey.storage = Some(storage);
    survey.with_pledge(directory)
}

/// Returns the survey of a directory that an earlier run has marked as a copy, or as ahead.
fn marked(path: &Path, identity: &Identity) -> Option<Survey> {
    let bound = LowerBound::of(path, identity)?;
    if let Some(original) = &bound.original_at {
        let reason = format!("`{}` was found running at {original}", identity.name);
        return Some(Survey::new(
            DirectoryState::Unusable,
            advice::for_copy(path, &reason),
        ));
    }
    let reason = format!(
        "the data directory `{}` is ahead of its cluster, which lacks its last committed entry",
        path.display()
    );
    bound.ahead.then(|| Survey {
        lost: Some(IdFault::new(FaultCause::Ahead, reason, bound.members)),
        ..Survey::new(DirectoryState::Faulty, String::new())
    })
}

fn identity_lost(path: &Path, error: &DirectoryError) -> Survey {
    let bound = LowerBound::read(path);
    let (id, members) = bound.map(|it| (it.node_id, it.members)).unwrap_or_default();
    let refusal = format!("{error}. {}", advice::after_damage(path, id, &members));
    Survey::new(DirectoryState::Unusable, refusal)
}

/// Surveys the directory of a removed node. Its state is `Detached` if the node was only invited,
/// and `Removed` otherwise.
///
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
                    state = DirectoryState::Detached;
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
    let is_recorded = bound.is_some_and(|it| !it.members.is_empty());
    let members = known_members(path, identity);
    let mut healings = HealingRecord::all_in(path).into_iter();
    let mut refusal = reason.clone();
    let mut cause = FaultCause::Damaged;
    let state = if is_older_copy {
        reason = format!("the data directory `{}` is an older copy", path.display());
        cause = FaultCause::OlderCopy;
        DirectoryState::Faulty
    } else if is_recorded && members.iter().all(|member| member.id == identity.id) {
        // A sole member has no cluster to heal from.
        DirectoryState::Unusable
    } else if let Some(earlier) = healings.find(|healing| !healing.older_copy) {
        refusal = format!(
            "{reason}. This node has healed from damage before, so check its disk. It heals again \
             once you have moved `{}` away, or have run `{}`",
            earlier.folder.display(),
            delete_command(&earlier.folder)
        );
        DirectoryState::Unusable
    } else if members.is_empty() {
        DirectoryState::DamagedWithoutMembers
    } else {
        DirectoryState::Faulty
    };
    let advice = advice::after_damage(path, identity.id, &members);
    Survey {
        lost: Some(IdFault::new(cause, reason, members)),
        ..Survey::new(state, format!("{refusal}. {advice}"))
    }
}

/// Returns the last membership that is known without the log; empty if there is none.
pub(super) fn known_members(path: &Path, identity: &Identity) -> Vec<MemberAddress> {
    let recorded = LowerBound::of(path, identity).map(|it| it.members);
    let recorded = recorded.filter(|it| !it.is_empty());
    recorded.unwrap_or_else(|| earlier_members(path, identity))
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
