//! Writes the values of `/metrics`.
//!
//! Text format of `OpenMetrics` 1.0, which `prometheus-client` writes. A combination of labels that
//! has never occurred is omitted, but its family is still declared.

use std::fmt;
use std::sync::atomic::Ordering;

use conclave_shared::api::access::SecurityMode;
use conclave_shared::api::cluster::DiskState;
use conclave_shared::api::quotas::QuotaInfo;
use conclave_shared::{NodeStatus, Role};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, MetricEncoder, NoLabelSet, text,
};
use prometheus_client::registry::{Registry, Unit};

use super::families::*;
use super::histogram::{HistogramData, Latencies};
use super::requests::{Method, Route};
use super::{Metrics, ProposalResult, process};

/// Content type of [`Metrics::exposition`].
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The values that only the client ports have.
#[derive(Debug, Default)]
pub struct ServingFigures {
    pub is_ready: bool,
    /// By the token's name.
    pub token_seconds_left: Vec<(String, u64)>,
    pub quotas: Vec<QuotaInfo>,
}

/// Writes all families.
pub(super) fn write(
    metrics: &Metrics,
    status: Option<NodeStatus>,
    serving: ServingFigures,
) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape {
        metrics: metrics.clone(),
        status,
        serving,
    }));
    let mut text = String::with_capacity(16 << 10);
    text::encode(&mut text, &registry)?;
    Ok(text)
}

/// The data for one `/metrics` response.
#[derive(Debug)]
struct Scrape {
    metrics: Metrics,
    status: Option<NodeStatus>,
    serving: ServingFigures,
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = FamilyWriter(encoder);
        self.http(&mut page)?;
        self.securing(&mut page)?;
        self.writes(&mut page)?;
        self.raft(&mut page)?;
        self.replication(&mut page)?;
        self.state(&mut page)?;
        self.disk(&mut page)?;
        self.memory(&mut page)?;
        self.quotas(&mut page)?;
        self.backups(&mut page)?;
        self.process(&mut page)
    }
}

struct FamilyWriter<'a>(DescriptorEncoder<'a>);

impl FamilyWriter<'_> {
    fn family(
        &mut self,
        family: &Family,
        fill: impl FnOnce(MetricEncoder<'_>) -> fmt::Result,
    ) -> fmt::Result {
        let unit = (!family.unit.is_empty()).then(|| Unit::Other(family.unit.to_owned()));
        let encoder =
            self.0
                .encode_descriptor(family.name, family.help, unit.as_ref(), family.kind)?;
        fill(encoder)
    }

    fn counter(&mut self, family: &Family, value: u64) -> fmt::Result {
        self.family(family, |mut encoder| count(&mut encoder, value))
    }

    fn gauge(&mut self, family: &Family, value: Option<impl EncodeGaugeValue>) -> fmt::Result {
        self.family(family, |mut encoder| match value {
            Some(value) => encoder.encode_gauge(&value),
            None => Ok(()),
        })
    }

    /// Writes one gauge for each value of a label.
    fn gauges<'l>(
        &mut self,
        family: &Family,
        label: &'static str,
        values: impl Iterator<Item = (&'l str, impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        self.family(family, |mut encoder| {
            for (text, value) in values {
                let labels = [(label, text)];
                encoder.encode_family(&labels)?.encode_gauge(&value)?;
            }
            Ok(())
        })
    }

    fn latencies(&mut self, family: &Family, latencies: &Latencies) -> fmt::Result {
        self.family(family, |mut encoder| {
            histogram(&mut encoder, &latencies.shown())
        })
    }
}

fn count(encoder: &mut MetricEncoder<'_>, value: u64) -> fmt::Result {
    encoder.encode_counter::<NoLabelSet, _, f64>(&value, None)
}

fn histogram(encoder: &mut MetricEncoder<'_>, shown: &HistogramData) -> fmt::Result {
    encoder.encode_histogram::<NoLabelSet>(shown.sum, shown.count, &shown.buckets, None)
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}

impl Scrape {
    fn http(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let inner = &*self.metrics.0;
        page.family(&HTTP_REQUESTS, |mut encoder| {
            for (labels, value) in inner.requests.counted() {
                let labels = [
                    ("route", labels.route.as_str()),
                    ("method", labels.method.as_str()),
                    ("level", labels.level.as_str()),
                    ("status", labels.status.as_str()),
                ];
                count(&mut encoder.encode_family(&labels)?, value)?;
            }
            Ok(())
        })?;
        page.family(&HTTP_DURATION, |mut encoder| {
            for route in Route::ALL {
                for method in Method::ALL {
                    let shown = inner.requests.durations(*route, *method).shown();
                    if shown.count > 0 {
                        let labels = [("route", route.as_str()), ("method", method.as_str())];
                        histogram(&mut encoder.encode_family(&labels)?, &shown)?;
                    }
                }
            }
            Ok(())
        })?;
        page.family(&REFUSED, |mut encoder| {
            for (code, refused) in super::ACCESS_REFUSALS.iter().zip(&inner.refused) {
                let labels = [("code", code.as_str())];
                count(
                    &mut encoder.encode_family(&labels)?,
                    refused.load(Ordering::Relaxed),
                )?;
            }
            Ok(())
        })?;
        page.family(&SLOW_CLIENTS, |mut encoder| {
            for (reason, ended) in super::SlowClient::LABELS.iter().zip(&inner.slow_clients) {
                let (labels, ended) = ([("reason", *reason)], ended.load(Ordering::Relaxed));
                count(&mut encoder.encode_family(&labels)?, ended)?;
            }
            Ok(())
        })?;
        page.family(&LOG_LOST, |mut encoder| {
            count(
                &mut encoder,
                inner.lost_lines.get().map_or(0, |lost| lost()),
            )
        })?;
        page.gauge(&READY, Some(u64::from(self.serving.is_ready)))?;
        page.counter(&ABANDONED, inner.abandoned_writes.load(Ordering::Relaxed))?;
        page.gauge(&WATCHERS, Some(self.metrics.watchers()))
    }

    fn securing(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let inner = &*self.metrics.0;
        let mode = self.status.as_ref().map(|it| it.security);
        let securing = mode.map(|it| u64::from(it == SecurityMode::Securing));
        page.gauge(&SECURING, securing)?;
        page.counter(&OPEN_REQUESTS, inner.open_requests.load(Ordering::Relaxed))?;
        let clients = inner.open_clients.load(Ordering::Relaxed);
        page.gauge(&OPEN_CLIENTS, Some(clients))
    }

    fn writes(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let inner = &*self.metrics.0;
        page.family(&PROPOSALS, |mut encoder| {
            for outcome in ProposalResult::ALL {
                let labels = [("outcome", outcome.as_str())];
                let value = inner.proposals[outcome as usize].load(Ordering::Relaxed);
                count(&mut encoder.encode_family(&labels)?, value)?;
            }
            Ok(())
        })?;
        page.family(&BATCH, |mut encoder| {
            histogram(&mut encoder, &inner.batches.shown())
        })?;
        page.latencies(&COMMIT, &inner.commit)?;
        page.counter(&APPLIED, inner.applied.load(Ordering::Relaxed))?;
        page.latencies(&APPLY, &inner.apply)?;
        page.latencies(&SYNC, &inner.sync)
    }

    fn raft(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        const ROLES: [Role; 5] = [
            Role::Leader,
            Role::Follower,
            Role::Candidate,
            Role::Learner,
            Role::Removed,
        ];
        let changes = &self.metrics.0.leader_changes;
        page.counter(&LEADER_CHANGES, changes.load(Ordering::Relaxed))?;
        let status = self.status.as_ref();
        let roles = status
            .into_iter()
            .flat_map(|status| ROLES.map(|role| (role.as_str(), u64::from(status.role == role))));
        page.gauges(&ROLE, "role", roles)?;
        let has_leader = status.map(|status| u64::from(status.leader.is_some()));
        page.gauge(&HAS_LEADER, has_leader)?;
        page.gauge(&ETCD_HAS_LEADER, has_leader.or(Some(0)))?;
        page.gauge(&TERM, status.map(|status| status.term))?;
        page.gauge(&LAST_LOG, status.map(|status| status.last_log_index))?;
        page.gauge(&COMMITTED, status.map(|status| status.commit_index))?;
        page.gauge(&APPLIED_INDEX, status.map(|status| status.applied_index))?;
        page.gauge(&SNAPSHOT, status.map(|status| status.snapshot_index))?;
        page.gauge(&PURGED, status.map(|status| status.purged_index))?;
        let age = |ms: fn(&NodeStatus) -> Option<u64>| status.and_then(ms).map(seconds);
        page.gauge(&QUORUM_AGE, age(|status| status.quorum_ack_age_ms))?;
        page.gauge(&CONTACT_AGE, age(|status| status.leader_contact_age_ms))
    }

    fn replication(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        // While a member is being replaced, two members share a name. Labels must be unique, so
        // report the member that is further behind.
        let mut followers = std::collections::BTreeMap::new();
        let mut members = [("voter", 0_u64), ("learner", 0)];
        if let Some(status) = &self.status {
            for follower in &status.followers {
                let lag = super::lag(follower, status.last_log_index);
                let shown = followers.entry(follower.node.as_str());
                let (worst, ack_ms) = shown.or_insert((lag, follower.last_ack_ms));
                if lag > *worst {
                    (*worst, *ack_ms) = (lag, follower.last_ack_ms);
                }
            }
            for member in &status.members {
                members[usize::from(!member.voter)].1 += 1;
            }
        }
        let lags = followers
            .iter()
            .filter_map(|(node, (lag, _))| Some((*node, (*lag)?)));
        page.gauges(&LAG, "follower", lags)?;
        let acks = followers
            .iter()
            .filter_map(|(node, (_, ack_ms))| Some((*node, seconds((*ack_ms)?))));
        page.gauges(&ACK_AGE, "follower", acks)?;
        let members = members.into_iter().filter(|_| self.status.is_some());
        page.gauges(&MEMBERS, "kind", members)?;
        let dead = self.metrics.0.dead_voters.load(Ordering::Relaxed);
        let leads = |status: &&NodeStatus| status.role == Role::Leader;
        let dead = self.status.as_ref().filter(leads).map(|_| dead);
        page.gauge(&DEAD_VOTERS, dead)
    }

    fn state(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let status = self.status.as_ref();
        page.gauge(&REVISION, status.map(|status| status.revision))?;
        let differing = status.map(|status| {
            let comparisons = status.state_comparisons.iter();
            comparisons.filter(|it| !it.equal).count() as u64
        });
        page.gauge(&DIFFERING, differing)?;
        let diverged = status.map(|status| u64::from(status.diverged.contains(&status.id)));
        page.gauge(&DIVERGED, diverged)?;
        page.gauge(&HEALED, status.map(|it| u64::from(it.healed.is_some())))?;
        page.gauge(&STRANGERS, status.map(|it| it.strangers.len() as u64))?;
        page.gauge(&KEYS, status.map(|status| status.keys))?;
        page.gauge(&BYTES, status.map(|status| status.bytes))?;
        page.gauge(&LEASES, status.map(|status| status.leases))?;
        page.gauge(&LOCKS, status.map(|status| status.locks))?;
        let figures = &self.metrics.0.multi;
        let [keys, conflicts, missing, unsent, copies] = figures
            .each_ref()
            .map(|figure| figure.load(Ordering::Relaxed));
        page.gauge(&MULTI_KEYS, Some(keys))?;
        page.gauge(&MULTI_CONFLICTS, Some(conflicts))?;
        page.gauge(&MULTI_MISSING, Some(missing))?;
        page.gauge(&MULTI_UNSENT, Some(unsent))?;
        let multi = status.and_then(|it| it.multi.as_ref());
        page.gauge(&MULTI_UNSENT_AGE, multi.map(|it| seconds(it.unsent_ms)))?;
        page.gauge(
            &MULTI_CLOSED,
            multi.map(|it| u64::from(it.state == "closed")),
        )?;
        page.counter(&MULTI_COPIES, copies)
    }

    fn disk(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        const STATES: [DiskState; 3] = [DiskState::Ok, DiskState::Low, DiskState::Full];
        let disk = self.status.as_ref().and_then(|status| status.disk);
        let states = disk
            .into_iter()
            .flat_map(|disk| STATES.map(|it| (it.as_str(), u64::from(disk.state == it))));
        page.gauges(&DISK_STATE, "state", states)?;
        page.gauge(&DISK_FREE, disk.map(|disk| disk.free_bytes))?;
        page.gauge(&DISK_RESERVE, disk.map(|disk| disk.reserve_bytes))?;
        let slow = self.status.as_ref().map(|it| it.slow_sync_ms.unwrap_or(0));
        page.gauge(&DISK_SLOW, slow.map(seconds))?;
        let stalled = self.status.as_ref().map(|it| it.disk_stalled_ms);
        page.gauge(&DISK_STALLED, stalled.map(|ms| seconds(ms.unwrap_or(0))))
    }

    fn memory(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let memory = self.status.as_ref().map(|it| &it.memory);
        page.gauge(&MEMORY_LIMIT, memory.and_then(|it| it.limit_bytes))?;
        page.gauge(&MEMORY_USED, memory.map(|it| it.used_bytes))?;
        page.gauge(&MEMORY_CAPACITY, memory.and_then(|it| it.capacity_bytes))
    }

    fn quotas(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let quotas = || self.serving.quotas.iter();
        page.gauges(
            &QUOTA_LIMIT,
            "prefix",
            quotas().map(|it| (&*it.prefix, it.limit_bytes)),
        )?;
        page.gauges(
            &QUOTA_USED,
            "prefix",
            quotas().map(|it| (&*it.prefix, it.used_bytes)),
        )
    }

    fn backups(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let backup = self.status.as_ref().and_then(|it| it.backup.as_ref());
        page.gauge(&BACKUP_AGE, backup.and_then(|it| it.age_ms).map(seconds))?;
        page.gauge(&BACKUP_INTERVAL, backup.map(|it| seconds(it.every_ms)))?;
        page.gauge(&BACKUP_SIZE, backup.and_then(|it| it.bytes))?;
        let failing = backup.map(|it| u64::from(it.error.is_some()));
        page.gauge(&BACKUP_FAILING, failing)
    }

    fn process(&self, page: &mut FamilyWriter<'_>) -> fmt::Result {
        let expires = *self.metrics.0.certificate_expires.lock();
        let now = conclave_base::runtime::clock::wall_ms() / 1_000;
        page.gauge(&CERTIFICATE, expires.map(|time| time.saturating_sub(now)))?;
        let tokens = self.serving.token_seconds_left.iter();
        page.gauges(&TOKEN, "name", tokens.map(|(name, left)| (&**name, *left)))?;
        page.family(&BUILD, |mut encoder| {
            encoder.encode_info(&[("version", env!("CARGO_PKG_VERSION"))])
        })?;
        page.gauge(&RESIDENT, process::resident_bytes())?;
        page.gauge(&OPEN_FDS, process::open_fds())?;
        let started = seconds(self.metrics.0.started_wall_ms);
        page.gauge(&STARTED, Some(started))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{Level, RequestLabels, Status};
    use super::*;

    #[test]
    fn every_family_is_shown_once_with_help_type_and_unit() {
        let text = Metrics::default()
            .exposition(None, ServingFigures::default())
            .unwrap();
        let count = |line: &str| text.lines().filter(|one| one.starts_with(line)).count();
        for family in FAMILIES {
            let Family {
                name, unit, help, ..
            } = family;
            let full = match *unit {
                "" => (*name).to_owned(),
                unit => format!("{name}_{unit}"),
            };
            assert_eq!(count(&format!("# HELP {full} {help}")), 1, "{full}");
            let kind = family.kind.as_str();
            assert_eq!(count(&format!("# TYPE {full} {kind}")), 1, "{full}");
            let units = usize::from(!unit.is_empty());
            assert_eq!(count(&format!("# UNIT {full} {unit}")), units, "{full}");
        }
        assert_eq!(count("# HELP "), FAMILIES.len());
        assert!(text.ends_with("\n# EOF\n"), "{text}");
    }

    #[test]
    fn what_is_recorded_is_shown() {
        let metrics = Metrics::default();
        let labels = RequestLabels {
            route: Route::Keys,
            method: Method::Read,
            level: Level::Stale,
            status: Status::Success,
        };
        for _ in 0..3 {
            metrics.request(labels, Duration::from_micros(150));
        }
        metrics.proposed(ProposalResult::Committed, Duration::from_millis(3));
        metrics.proposed(ProposalResult::Unknown, Duration::from_secs(5));
        metrics.batch(2);
        metrics.applied(7, Duration::from_millis(1));
        metrics.leader_changed();
        let _watcher = metrics.watcher();
        let serving = ServingFigures {
            is_ready: true,
            token_seconds_left: vec![(r#"a"b\"#.to_owned(), 9)],
            quotas: Vec::new(),
        };
        let text = metrics.exposition(None, serving).unwrap();
        for line in [
            r#"conclave_http_requests_total{route="keys",method="read",level="stale",status="2xx"} 3"#,
            r#"conclave_http_request_duration_seconds_bucket{le="0.0001",route="keys",method="read"} 0"#,
            r#"conclave_http_request_duration_seconds_bucket{le="0.0002",route="keys",method="read"} 3"#,
            r#"conclave_http_request_duration_seconds_bucket{le="+Inf",route="keys",method="read"} 3"#,
            r#"conclave_proposals_total{outcome="committed"} 1"#,
            r#"conclave_proposals_total{outcome="unknown"} 1"#,
            "conclave_proposal_batch_proposals_sum 2.0",
            "conclave_commit_duration_seconds_sum 0.003",
            "conclave_commit_duration_seconds_count 1",
            "conclave_applied_entries_total 7",
            "conclave_raft_leader_changes_total 1",
            "conclave_watchers 1",
            r#"conclave_token_expiry_seconds{name="a\"b\\"} 9"#,
        ] {
            assert!(text.lines().any(|one| one == line), "no {line} in\n{text}");
        }
    }
}
