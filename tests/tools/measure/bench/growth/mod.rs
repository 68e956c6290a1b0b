//! `--growth`: how the processor time of a fleet's workloads grows, on both APIs and on etcd.
//!
//! Each group of rows gets a new cluster for each size and column. Only one cluster runs at a time.

mod subject;
mod workloads;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use conclave_tests::load::fleet_resume::resume_time;

use crate::etcd;
use crate::options::Options;
use subject::{Column, Subject};

const SCALES: [usize; 2] = [1, 10];
const GROUPS: [&str; 4] = ["listings", "history", "watches", "leases"];
/// The highest ratio to etcd that passes, at the larger size.
const MAX_RATIO: f64 = 1.5;
const MAX_RESUME_TIME: Duration = Duration::from_secs(10);

/// The names of rows, with their processor time in milliseconds.
type Costs = Vec<(&'static str, f64)>;

/// # Errors
///
/// A cluster does not start, or a row is too slow.
pub(crate) async fn run(options: &Options, etcd: &Path) -> Result<()> {
    println!("Processor time of three nodes in ms, at the usual size and at ten times that.\n");
    println!(
        "| row, at the usual size | etcd API | native API | {} | ratios at ten times |",
        etcd::version(etcd)?
    );
    println!("|---|---:|---:|---:|---:|");
    let mut slow = Vec::new();
    let is_wanted = |group: &&str| options.only.iter().any(|text| group.contains(text));
    for group in GROUPS.into_iter().filter(is_wanted) {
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
                    "watches" => workloads::watches(&subject, scale).await,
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
    if is_wanted(&"resume") {
        let took = resume_time(5_000, 100_000).await;
        ensure!(
            took <= MAX_RESUME_TIME,
            "the streams took {took:?} to resume"
        );
    }
    ensure!(
        slow.is_empty(),
        "above {MAX_RATIO} times etcd's processor time: {slow:?}"
    );
    Ok(())
}

fn cell(numbers: impl Iterator<Item = f64>) -> String {
    let shown = numbers.map(|it| format!("{it:.*}", if it < 10.0 { 2 } else { 0 }));
    Vec::from_iter(shown).join(", ")
}
