//! The kinds of actions on several keys, and how each gets its plan.

use std::{pin::Pin, rc::Rc};

use conclave_shared::{
    ErrorCode, LockList,
    api::access::Permission,
    plan::{KeySet, Plan, PlanAction, is_reserved},
};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::reading::{READ_TIMEOUT_MS, list, read_keys, undo_except};
use crate::{
    api::{Login, http::FetchRequest},
    model::{
        address::escape,
        failure::ApiError,
        folder::names::above_limit,
        invisible::visible,
        key_id,
        locks::words::held_by,
        plan::{PlanOutline, RollbackReply, RollbackScope, ValueSource, counted},
        text::grouped,
        value::secret::is_secret,
    },
};

type PendingPlan = Pin<Box<dyn Future<Output = Result<Plan, ApiError>>>>;

#[derive(Clone)]
enum PlanOrigin {
    Rollback(RollbackScope),
    /// Revisions to take back, oldest first.
    Revisions(Vec<u64>),
    Deletion(String),
    ChosenDeletion(Vec<String>),
    Screen(Rc<dyn Fn() -> PendingPlan>),
}

/// An action on several keys.
#[derive(Clone)]
pub(crate) struct PlanJob {
    pub(crate) title: String,
    /// The start of the confirming button's label.
    pub(crate) verb: &'static str,
    pub(crate) on_done: Option<Callback<()>>,
    /// The values come from keys that are named like a secret.
    pub(crate) copies_secret: bool,
    origin: PlanOrigin,
}

impl PlanJob {
    const fn new(title: String, verb: &'static str, origin: PlanOrigin) -> Self {
        Self {
            title,
            verb,
            on_done: None,
            copies_secret: false,
            origin,
        }
    }

    /// Makes the keys of a prefix what they were at a revision.
    pub(crate) fn rollback(prefix: &str, to: u64) -> Self {
        let name = if prefix.is_empty() {
            "all keys".to_owned()
        } else {
            visible(prefix)
        };
        let title = format!("Roll back {name} to revision {}", grouped(to));
        Self::new(
            title,
            "Roll back",
            PlanOrigin::Rollback(RollbackScope::Prefix(prefix.to_owned(), to)),
        )
    }

    /// Takes back one whole revision.
    pub(crate) fn revision(revision: u64) -> Self {
        Self::revisions(vec![revision])
    }

    /// Takes back the revisions of an earlier action.
    pub(crate) fn revisions(revisions: Vec<u64>) -> Self {
        let title = match revisions[..] {
            [one] => format!("Undo revision {}", grouped(one)),
            _ => format!("Undo {} revisions", grouped(revisions.len() as u64)),
        };
        Self::new(title, "Restore", PlanOrigin::Revisions(revisions))
    }

    /// Deletes the keys of a prefix.
    pub(crate) fn delete(prefix: &str) -> Self {
        Self::new(
            format!("Delete keys starting with {}", visible(prefix)),
            "Delete",
            PlanOrigin::Deletion(prefix.to_owned()),
        )
    }

    /// Deletes the keys with these ids, also those with a TTL or a lease.
    pub(crate) fn delete_chosen(ids: Vec<String>) -> Self {
        Self::new(
            format!("Delete {}", counted(ids.len() as u64)),
            "Delete",
            PlanOrigin::ChosenDeletion(ids),
        )
    }

    /// Writes the plan of `make`, which reads the keys anew after each conflict.
    pub(crate) fn planned<F>(
        title: String,
        verb: &'static str,
        make: impl Fn() -> F + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Plan, ApiError>> + 'static,
    {
        Self::new(
            title,
            verb,
            PlanOrigin::Screen(Rc::new(move || Box::pin(make()))),
        )
    }

    /// Calls `run` once the whole plan is written, unless the current owner is cleaned up first.
    pub(crate) fn on_done(mut self, run: impl Fn() + Send + Sync + 'static) -> Self {
        self.on_done = Some(run.into());
        self
    }

    /// Names the key or folder that the values come from.
    pub(crate) fn source(mut self, name: &str) -> Self {
        self.copies_secret = is_secret(name, &[]);
        self
    }

    /// Returns the prefix of a deletion.
    pub(crate) fn deleted_prefix(&self) -> Option<String> {
        match &self.origin {
            PlanOrigin::Deletion(prefix) => Some(prefix.clone()),
            _ => None,
        }
    }

    pub(super) async fn outline(&self, takes_temporary: bool) -> Result<PlanOutline, ApiError> {
        let mut outline = PlanOutline::default();
        match &self.origin {
            PlanOrigin::Rollback(scope) => {
                let reply = dry_run(scope, true).await.map_err(explain_emptying)?;
                outline.add_rollback(scope.clone(), reply)
            }
            PlanOrigin::Revisions(revisions) => {
                for revision in revisions.iter().rev() {
                    add_undo(&mut outline, *revision).await?;
                }
            }
            PlanOrigin::Deletion(prefix) => {
                add_deletion(&mut outline, prefix, takes_temporary).await?
            }
            PlanOrigin::ChosenDeletion(ids) => {
                let mut keys = read_keys(ids).await?;
                for value in keys.values_mut().filter(|it| it.is_temporary) {
                    value.is_temporary = false;
                    outline.note =
                        "Undo will not bring back keys with a lease, or whose TTL has ended."
                            .to_owned();
                }
                add_permitted(&mut outline, Plan::between(keys, KeySet::new(), true))?
            }
            PlanOrigin::Screen(make) => add_permitted(&mut outline, make().await?)?,
        }
        Ok(outline)
    }
}

fn dry_run(
    scope: &RollbackScope,
    is_in_parts: bool,
) -> impl Future<Output = Result<RollbackReply, ApiError>> {
    FetchRequest::new(Method::POST, "/api/rollback?dry_run=true")
        .header("content-type", "application/json")
        .text(&scope.json(is_in_parts, None, None))
        .timeout(READ_TIMEOUT_MS)
        .json()
}

/// The node's own advice names a field of the API.
fn explain_emptying(why: ApiError) -> ApiError {
    if why.code() != Some(ErrorCode::WouldEmptyFolder) {
        return why;
    }
    ApiError::NotAllowed(
        "The folder had no keys at that point, so the rollback would empty it. If you mean that, delete the folder.".to_owned(),
    )
}

/// Checks the token and the limits first, so that no later part is refused after the first is written.
fn add_permitted(outline: &mut PlanOutline, plan: Plan) -> Result<(), ApiError> {
    for entry in plan
        .entries
        .iter()
        .filter(|it| matches!(it.action, PlanAction::Write(_)))
    {
        let id = key_id::of(&entry.key);
        let excess = above_limit(
            &entry.key,
            entry.after.as_ref().map_or(0, |it| it.bytes.len()),
        );
        let excess = excess.map(|why| format!("The key {:.100} {why}.", key_id::label(&id)));
        if let Some(why) = Login::of_tab().lacks(Permission::Write(&id)).or(excess) {
            return Err(ApiError::NotAllowed(why));
        }
    }
    outline.add_plan(plan);
    Ok(())
}

/// Plans the rollback of a revision. If some of its keys were written again, or the token may not
/// write them, plans the others.
async fn add_undo(outline: &mut PlanOutline, revision: u64) -> Result<(), ApiError> {
    let scope = RollbackScope::Revision(revision);
    // In parts, the node passes over keys that are restored already. Otherwise it names them too.
    let mut reply = dry_run(&scope, true).await;
    if reply
        .as_ref()
        .is_err_and(|why| why.code() == Some(ErrorCode::ConditionFailed))
    {
        reply = dry_run(&scope, false).await;
    }
    let known_newer = match reply {
        Ok(reply) => {
            outline.add_rollback(scope, reply);
            return Ok(());
        }
        Err(ApiError::Refused {
            problem: Some(problem),
            ..
        }) if problem.code == ErrorCode::ConditionFailed => {
            // The node names only the first of them.
            let count = problem.count;
            problem
                .keys
                .filter(|names| count == Some(names.len() as u64))
        }
        Err(why) if why.code() == Some(ErrorCode::Forbidden) => {
            outline.note =
                "The revision also changed keys that this token may not write. Those stay as they are."
                    .to_owned();
            None
        }
        Err(why) => return Err(why),
    };
    let (plan, newer) = undo_except(revision, known_newer).await?;
    outline.newer_keys.extend(newer);
    add_permitted(outline, plan)
}

async fn add_deletion(
    outline: &mut PlanOutline,
    prefix: &str,
    takes_temporary: bool,
) -> Result<(), ApiError> {
    let mut listed = list(prefix, "&keys=true").await?;
    for (key, value) in &mut listed.keys {
        value.is_temporary &= !takes_temporary;
        if is_reserved(key) {
            outline.note = "Keys below conclave/ can only be deleted one by one.".to_owned();
        }
    }
    if !listed.is_whole {
        let keys = counted(listed.keys.len() as u64);
        outline.note = format!("This covers the first {keys}. Delete again for the rest.");
    }
    add_permitted(outline, Plan::between(listed.keys, KeySet::new(), true))?;
    for row in &mut outline.rows {
        row.old = ValueSource::At(listed.revision);
    }
    let locks = FetchRequest::get(format!("/api/locks?prefix={}", escape(prefix)));
    for lock in locks
        .json::<LockList>()
        .await
        .map(|it| it.locks)
        .unwrap_or_default()
    {
        outline.locks.push(match lock.holder {
            Some(_) => format!("{} is held by {}", lock.name, held_by(&lock)),
            None => lock.name,
        });
    }
    Ok(())
}
