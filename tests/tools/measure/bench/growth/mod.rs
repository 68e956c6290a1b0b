//! `--growth`: how the processor time of a fleet's workloads grows, on both APIs and on etcd.
//!
//! Each group of rows gets a new cluster for each size and column. Only one cluster runs at a time.
//! The groups with a long history have limits of their own, and need no etcd.

mod long_history;
mod rare_folder;
mod subject;
mod workloads;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use conclave_tests::load::fleet_resume::resume_time;

use crate::etcd;
use crate::options::Options;
use long_history::BusyKeys;
use subject::{Column, Subject};

const SCALES: [usize; 2] = [1, 10];
/// The groups that are compared with etcd.
const GROUPS: [&str; 5] = [
    "listings",
    "history",
    "watches: puts",
    "watches: deletes",
    "leases",
];
const LONG_GROUPS: [(&str, BusyKeys); 2] = [
    ("long: overwrites", BusyKeys::Overwritten),
    ("long: unique names", BusyKeys::Unique),
];
/// The highest ratio to etcd that passes, at the larger size.
const MAX_RATIO: f64 = 1.5;
const MAX_RESUME_TIME: Duration = Duration::from_secs(10);

/// The names of rows, with their processor time in milliseconds.
type Costs = Vec<(&'static str, f64)>;

/// # Errors
///
/// No group is selected, a cluster does not start, an answer is wrong, or a row is above its limit.
pub(crate) async fn run(options: &Options) -> Result<()> {
    let is_wanted = |group: &str| options.only.iter().any(|text| group.contains(text));
    let groups = Vec::from_iter(GROUPS.into_iter().filter(|group| is_wanted(group)));
    let long_groups = Vec::from_iter(LONG_GROUPS.into_iter().filter(|it| is_wanted(it.0)));
    ensure!(
        !groups.is_empty() || !long_groups.is_empty() || is_wanted("resume"),
        "--only selects no group of --growth; --help lists them"
    );
    let mut failed = Vec::new();
    if !groups.is_empty() {
        let etcd = options.etcd.as_ref();
        let etcd =
            etcd.context("--growth needs --etcd, except with `--only long` or `--only resume`")?;
        let slow = beside_etcd(options, etcd, &groups).await?;
        failed.extend(
            slow.iter()
                .map(|row| format!("{row}: above {MAX_RATIO} times etcd's time")),
        );
    }
    for (group, keys) in long_groups {
        let rows = long_history::run(group, keys, options.revisions).await;
        failed.extend(rows.context(group)?);
    }
    if is_wanted("resume") {
        let took = resume_time(5_000, 100_000).await;
        if took > MAX_RESUME_TIME {
            failed.push(format!("the streams took {took:?} to resume"));
        }
    }
    ensure!(failed.is_empty(), "these rows fail: {failed:#?}");
    Ok(())
}

/// Prints the groups' table, and returns the rows that are too slow.
async fn beside_etcd(options: &Options, etcd: &Path, groups: &[&str]) -> Result<Vec<&'static str>> {
    println!("Processor time of three nodes in ms, at the usual size and at ten times that.\n");
    println!(
        "| row, at the usual size | etcd API | native API | {} | ratios at ten times |",
        etcd::version(etcd)?
    );
    println!("|---|---:|---:|---:|---:|");
    let mut slow = Vec::new();
    for &group in groups {
        let mut columns: [Vec<Costs>; 3] = Default::default();
        for scale in SCALES {
            for (costs, column) in
                columns
                    .iter_mut()
                    .zip([Column::EtcdApi, Column::Native, Column::Etcd(etcd)])
            {
                let subject = Subject::start(options, column).await?;
                costs.push(match group {
                    "listings" => workloads::listings(&subject, scale).await,
                    "history" => workloads::history(&subject, scale).await,
                    "watches: puts" => workloads::watched_puts(&subject, scale).await,
                    "watches: deletes" => workloads::watched_deletes(&subject, scale).await,
                    _ => workloads::leases(&subject, scale).await,
                });
            }
        }
        for (row, (name, of_etcd)) in columns[2][1].iter().enumerate() {
            let cost = |costs: &Costs| costs.get(row).map(|(_, ms)| *ms);
            let cells = columns
                .each_ref()
                .map(|sizes| cell(sizes.iter().filter_map(cost)));
            let ratios = columns[..2]
                .iter()
                .filter_map(|sizes| Some(cost(&sizes[1])? / of_etcd));
            slow.extend(
                ratios
                    .clone()
                    .any(|ratio| ratio > MAX_RATIO)
                    .then_some(*name),
            );
            println!("| {name} | {} | {} |", cells.join(" | "), cell(ratios));
        }
    }
    Ok(slow)
}

fn cell(numbers: impl Iterator<Item = f64>) -> String {
    let shown = numbers.map(|it| format!("{it:.*}", if it < 10.0 { 2 } else { 0 }));
    Vec::from_iter(shown).join(", ")
}
