//! Collects from each member which tokens it has seen, and whom its flags admit.

use std::sync::OnceLock;
use std::time::Duration;

use futures::future::join_all;

use crate::node::{Node, PeerReply, PeerRequest, ServiceError};
use crate::raft::NodeId;

/// How long a member has for its report.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// Writes this node's report as JSON, so that members of different versions understand each other.
pub(in crate::node) type AccessReporter = OnceLock<Box<dyn Fn() -> Vec<u8> + Send + Sync>>;

impl Node {
    /// Sets what writes this node's report. Later calls are ignored.
    pub fn report_access_by(&self, report: impl Fn() -> Vec<u8> + Send + Sync + 'static) {
        drop(self.0.access_reporter.set(Box::new(report)));
    }

    /// Returns each member's name, and its report if it has answered.
    pub async fn access_reports(&self) -> Vec<(String, Option<Vec<u8>>)> {
        let facts = self.facts();
        let members = facts.members.iter();
        let reports = join_all(members.clone().map(|(id, _)| self.access_report_of(*id))).await;
        let names = members.map(|(_, member)| member.name.clone());
        names.zip(reports).collect()
    }

    async fn access_report_of(&self, id: NodeId) -> Option<Vec<u8>> {
        if id == self.0.consensus.id() {
            return self.own_access_report().ok();
        }
        let report = self
            .0
            .peers
            .call(id, PeerRequest::AccessReport, REPORT_WAIT);
        match report.await {
            Ok(Ok(PeerReply::AccessReport(json))) => Some(json),
            _ => None,
        }
    }

    pub(super) fn own_access_report(&self) -> Result<Vec<u8>, ServiceError> {
        let report = self.0.access_reporter.get();
        let starting = || ServiceError::Starting("the node is not up yet".into());
        report.map(|report| report()).ok_or_else(starting)
    }
}
