//! The verdict on members that were started with different settings.

use super::{HealthVerdict, MemberViews, Statement, listed};
use crate::api::cluster::{DEFAULT_ENV, NodeStatus};

const BY_RESTART: &str = "one restart at a time";

impl MemberViews<'_> {
    /// Adds differing settings to the verdict on a cluster that takes writes.
    pub(super) fn warn_of_settings(self, verdict: &mut HealthVerdict) {
        // A node without `-env` discovers the nodes of the default, so it agrees with one that names the default.
        let unset = match self.reporting(&|it| it.env == DEFAULT_ENV).is_empty() {
            true => "not set",
            false => DEFAULT_ENV,
        };
        self.compare(verdict, ("-env", BY_RESTART), |it| {
            Some(if it.env.is_empty() { unset } else { &it.env }.to_owned())
        });
        // A distant read replica has its own value.
        self.compare(verdict, ("-round-trip", BY_RESTART), |it| {
            (!it.is_read_replica()).then(|| format!("{}ms", it.round_trip_ms))
        });
        // An unusable file is a problem of its own.
        self.compare(verdict, ("-login", "with the same rules"), |it| {
            match &it.login {
                Some(login) => login
                    .fingerprint
                    .as_ref()
                    .map(|it| format!("the file {it}")),
                None => Some("not set".to_owned()),
            }
        });
        // Serving etcd's API on only some nodes can be intended, so this is no warning.
        let without = self.reporting(&|it| it.etcd.is_none());
        if !without.is_empty() && !self.reporting(&|it| it.etcd.is_some()).is_empty() {
            let text = format!("The etcd API is off on {without}.");
            verdict.findings.push(Statement::problem(&text));
        }
    }

    /// Lists the members whose status meets a condition.
    pub(super) fn reporting(self, condition: &dyn Fn(&NodeStatus) -> bool) -> String {
        let names = self.names(&|member| self.status_of(member).is_some_and(condition));
        listed(&names, "and")
    }

    /// `setting` returns `None` for a member that may differ.
    fn compare(
        self,
        verdict: &mut HealthVerdict,
        (flag, how): (&str, &str),
        setting: impl Fn(&NodeStatus) -> Option<String>,
    ) {
        let mut groups = Vec::new();
        let members = self.cluster.members.iter();
        for value in members.filter_map(|it| setting(self.status_of(it)?)) {
            let names = self.reporting(&|it| setting(it).as_ref() == Some(&value));
            let group = format!("{value} on {names}");
            if !groups.contains(&group) {
                groups.push(group);
            }
        }
        if groups.len() < 2 {
            return;
        }
        let problem = format!("The setting {flag} is {}.", groups.join(", but "));
        let advice = format!("Give all nodes the same {flag}, {how}.");
        verdict.warn(
            "Settings differ",
            Statement::problem(&problem),
            Statement::step(&advice),
        );
    }
}
