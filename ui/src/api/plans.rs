//! Actions on several keys. Any screen opens one here; it is planned, confirmed, and then written.

mod job;
mod reading;
mod writing;

use std::sync::Arc;

use conclave_shared::ErrorCode;
use leptos::prelude::*;

use crate::{
    browser::TaskScope,
    model::{
        failure::{ApiError, UserMessage},
        plan::{PlanOutline, PlanProgress},
    },
};

pub(crate) use job::PlanJob;
pub(crate) use reading::{read_folder, read_keys};

/// The open action of the tab. It outlives the screen that opened it. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct Plans(pub(crate) RwSignal<Option<PlanJob>, LocalStorage>);

impl Plans {
    pub(crate) fn start() {
        let plans = Self(RwSignal::new_local(None));
        provide_context(plans);
        // A preview has values that the new token may not read.
        Effect::new(move || {
            super::Login::of_tab().narrowings.track();
            plans.0.set(None);
        });
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// Shows the preview of an action, unless another is open. Nothing is written yet.
    pub(crate) fn open(self, job: PlanJob) {
        if self.0.read_untracked().is_none() {
            self.0.set(Some(job));
        }
    }
}

/// Where an action stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlanPhase {
    Planning,
    /// The user decides, about a plan or after a failure.
    Waiting,
    Writing,
    /// No part follows the one in flight.
    Stopping,
    Stopped,
    Done,
}

/// One action from its preview to its end. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct PlanRun {
    job: StoredValue<PlanJob, LocalStorage>,
    scope: TaskScope,
    pub(crate) phase: RwSignal<PlanPhase>,
    pub(crate) outline: RwSignal<Option<Arc<PlanOutline>>>,
    pub(crate) progress: RwSignal<PlanProgress>,
    /// The keys whose change has refused the last write.
    pub(crate) conflict: RwSignal<Option<Vec<String>>>,
    pub(crate) problem: RwSignal<UserMessage>,
    /// A deletion includes the keys with a TTL or a lease.
    pub(crate) takes_temporary: RwSignal<bool>,
}

impl PlanRun {
    /// Plans an action. Its requests end with the current owner.
    pub(crate) fn start(job: PlanJob) -> Self {
        let run = Self {
            job: StoredValue::new_local(job),
            scope: TaskScope::current(),
            phase: RwSignal::new(PlanPhase::Waiting),
            outline: RwSignal::default(),
            progress: RwSignal::default(),
            conflict: RwSignal::default(),
            problem: RwSignal::default(),
            takes_temporary: RwSignal::default(),
        };
        run.plan_again();
        run
    }

    /// Returns true while a write is in flight, with reactive tracking.
    pub(crate) fn is_writing(self) -> bool {
        matches!(self.phase.get(), PlanPhase::Writing | PlanPhase::Stopping)
    }

    /// Moves on from waiting. Returns false in any other phase.
    fn begin(self, phase: PlanPhase) -> bool {
        let is_waiting = self.phase.get_untracked() == PlanPhase::Waiting;
        if is_waiting {
            self.phase.set(phase);
            self.conflict.set(None);
            self.problem.set(UserMessage::default());
        }
        is_waiting
    }

    /// Makes a new plan from the present keys.
    pub(crate) fn plan_again(self) {
        if self.begin(PlanPhase::Planning) {
            self.scope.spawn(self.plan());
        }
    }

    async fn plan(self) {
        self.outline.set(None);
        let job = self.job.get_value();
        match Box::pin(job.outline(self.takes_temporary.get_untracked())).await {
            Ok(outline) => self.outline.set(Some(Arc::new(outline))),
            Err(why) => self.problem.set(why.message()),
        }
        self.phase.set(PlanPhase::Waiting);
    }

    /// Writes the plan that is shown. After a conflict, the new plan needs a new confirmation.
    pub(crate) fn confirm(self) {
        if let Some(outline) = self.outline.get_untracked()
            && self.begin(PlanPhase::Writing)
        {
            self.scope.spawn(self.write_all(outline));
        }
    }

    async fn write_all(self, outline: Arc<PlanOutline>) {
        for step in &outline.steps {
            match self.write(step).await {
                Ok(true) => continue,
                Ok(false) => self.phase.set(PlanPhase::Stopped),
                Err(ApiError::Refused {
                    problem: Some(problem),
                    ..
                }) if problem.code == ErrorCode::ConditionFailed => {
                    self.phase.set(PlanPhase::Planning);
                    self.plan().await;
                    let compared = || Some(self.outline.get_untracked()?.changed_since(step));
                    self.conflict
                        .set(Some(problem.keys.or_else(compared).unwrap_or_default()));
                }
                Err(why) => {
                    self.progress.write().is_uncertain |= why.may_be_applied();
                    self.outline.set(None);
                    self.problem.set(why.message());
                    self.phase.set(PlanPhase::Waiting);
                }
            }
            return;
        }
        self.phase.set(PlanPhase::Done);
    }
}
