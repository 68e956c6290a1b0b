//! The checks behind `/readyz` and the metric `conclave_ready`.

use conclave_shared::{NodeStatus, ReadLevel, Role};

use super::Gateway;

impl Gateway {
    /// Checks whether the node can serve all requests, or at `stale`, the reads of that level.
    pub(crate) fn readiness(&self, level: ReadLevel) -> Vec<HealthCheck> {
        let mut checks = Vec::with_capacity(7);
        checks.push(if self.is_draining() {
            HealthCheck::failed("accepting", "the node is stopping")
        } else {
            HealthCheck::passed("accepting")
        });
        match self.status() {
            Err(error) => checks.push(HealthCheck::failed("started", error.to_string())),
            Ok(status) => {
                let no_data = || {
                    self.unchecked_node()
                        .and_then(|it| it.check_has_data())
                        .err()
                };
                let obstacle = self.suspension().or_else(|| Some(no_data()?.to_string()));
                checks.push(match obstacle {
                    None => HealthCheck::passed("started"),
                    Some(reason) => HealthCheck::failed("started", reason),
                });
                if let Err(error) = self.check_not_diverged() {
                    checks.push(HealthCheck::failed("data", error.to_string()));
                }
                if level == ReadLevel::Stale {
                    checks.push(member(&status));
                } else {
                    checks.extend(of_status(&status, self.waiting(Some(&status))));
                    checks.push(match self.catching_up() {
                        None => HealthCheck::passed("caught-up"),
                        Some(why) => HealthCheck::failed("caught-up", why),
                    });
                    checks.push(disk(&status));
                }
            }
        }
        checks
    }
}

#[derive(Debug)]
pub(crate) struct HealthCheck {
    pub(crate) name: &'static str,
    pub(crate) failure: Option<String>,
}

impl HealthCheck {
    pub(crate) const fn passed(name: &'static str) -> Self {
        Self {
            name,
            failure: None,
        }
    }

    pub(crate) fn failed(name: &'static str, why: impl Into<String>) -> Self {
        Self {
            name,
            failure: Some(why.into()),
        }
    }
}

fn of_status(status: &NodeStatus, waiting: Option<String>) -> [HealthCheck; 2] {
    let leader = match waiting {
        None => HealthCheck::passed("leader"),
        Some(why) => HealthCheck::failed("leader", why),
    };
    let role = match status.role {
        Role::Candidate => HealthCheck::failed("role", "an election is under way"),
        _ => member(status),
    };
    [leader, role]
}

fn disk(status: &NodeStatus) -> HealthCheck {
    match status.disk_stalled_ms {
        None => HealthCheck::passed("disk"),
        Some(ms) => HealthCheck::failed(
            "disk",
            format!("syncing or applying the log has been stalled for {ms} ms"),
        ),
    }
}

fn member(status: &NodeStatus) -> HealthCheck {
    match status.role {
        Role::Removed => {
            HealthCheck::failed("role", "the node is no longer a member of its cluster")
        }
        Role::Leader | Role::Follower | Role::Learner | Role::Candidate => {
            HealthCheck::passed("role")
        }
    }
}
