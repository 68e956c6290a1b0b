//! A job reports trouble once when it begins, and once when it ends.

use super::adapter::ClientAdapter;
use super::cell::{CellResult, ClientCell, require};

/// Messages that are no report of trouble. Any other one is, so that repeated messages count.
const ROUTINE: [&str; 7] = [
    "following http",
    " at revision ",
    "conclave: the first files are one node's copy",
    "conclave: going on without the key",
    "lost the lock",
    "was lost: it was broken",
    "the lock was not released",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TroubleReport {
    Begins,
    Ends,
}

/// How often each job of a cell reports a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReportedTrouble {
    Once,
    /// A failover may be over before it counts as trouble.
    AtMostOnce,
}

fn report_in(line: &str) -> Option<TroubleReport> {
    let is_end = line.contains("the cluster is back")
        || line.contains("` is stored ")
        || (line.contains("can ") && line.ends_with(" again"));
    if line.starts_with("INFO ") {
        None
    } else if is_end {
        Some(TroubleReport::Ends)
    } else {
        let is_routine = ROUTINE.iter().any(|it| line.contains(it));
        (!is_routine).then_some(TroubleReport::Begins)
    }
}

/// Returns the reports that no check has judged yet, with their lines.
fn new_reports(adapter: &ClientAdapter) -> (Vec<TroubleReport>, Vec<String>) {
    let lines = adapter.log().into_iter();
    let reports = lines.filter_map(|line| Some((report_in(&line)?, line)));
    reports.skip(adapter.judged.get().0).unzip()
}

fn has_stopped_leading(adapter: &ClientAdapter) -> bool {
    adapter.said("stopped").len() > adapter.judged.get().1
}

impl ClientCell {
    /// Waits until every job has reported trouble. For a leader, the end of its work is the report.
    pub(super) async fn wait_trouble_is_reported(&self, ids: &[usize]) -> CellResult {
        for adapter in ids.iter().map(|&id| &self.adapters[id]) {
            self.until("reports the trouble", async || {
                let is_reported = new_reports(adapter).0.contains(&TroubleReport::Begins);
                require(is_reported || has_stopped_leading(adapter), || {
                    "no warning".to_owned()
                })
            })
            .await?;
            if let Some(line) = new_reports(adapter).1.first() {
                let text = line.trim_start_matches("conclave: ").to_lowercase();
                let is_warning = text.starts_with("warning");
                require(is_warning, || format!("the report is no warning: {line}"))?;
            }
        }
        Ok(())
    }

    /// Waits until an adapter has reported the end of its trouble, and takes its new reports.
    async fn take_reports(
        &self,
        adapter: &ClientAdapter,
    ) -> CellResult<(Vec<TroubleReport>, Vec<String>)> {
        let waiting = self.until("reports the end of the trouble", async || {
            let (reports, lines) = new_reports(adapter);
            // The job of a leader may end in its trouble.
            let is_open = reports.last() == Some(&TroubleReport::Begins);
            let is_repeated = reports.len() > 2;
            if is_open && !is_repeated && !has_stopped_leading(adapter) {
                return Err(format!("{lines:?}"));
            }
            Ok((reports, lines))
        });
        let (reports, lines) = waiting.await?;
        let judged = adapter.judged.get().0 + reports.len();
        adapter.judged.set((judged, adapter.said("stopped").len()));
        Ok((reports, lines))
    }

    /// Leaves the reports so far unjudged, such as those of a slow start.
    pub(super) async fn forget_reports(&self) -> CellResult {
        for adapter in self.active() {
            self.take_reports(adapter).await?;
        }
        Ok(())
    }

    /// Judges the reports since the last check, after the trouble has ended.
    pub(super) async fn check_reports(&self, wanted: ReportedTrouble) -> CellResult {
        for adapter in self.active() {
            let was_leader = has_stopped_leading(adapter);
            let (reports, lines) = self.take_reports(adapter).await?;
            let count = |kind| reports.iter().filter(|it| **it == kind).count();
            let (begins, ends) = (count(TroubleReport::Begins), count(TroubleReport::Ends));
            let may_be_silent = wanted == ReportedTrouble::AtMostOnce || adapter.is_restart;
            let is_right = match reports[..] {
                // A leader that has stopped waits again, which may be a second job.
                _ if was_leader => begins <= 2 && ends <= begins,
                [] => may_be_silent,
                // `conclave hold` tells of a new lease, also if the key was never gone.
                [TroubleReport::Ends] => may_be_silent && lines[0].ends_with("under a new lease"),
                [TroubleReport::Begins, TroubleReport::Ends] => true,
                _ => false,
            };
            require(is_right, || {
                format!("{begins} reports of trouble, and {ends} of its end: {lines:?}")
            })?;
        }
        Ok(())
    }
}
