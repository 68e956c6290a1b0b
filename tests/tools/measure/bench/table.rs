//! Prints the measurements as tables.

use std::time::Duration;

use crate::load::LoadResult;
use crate::rows::BenchRow;

/// One measurement of one benchmark row on one system.
#[derive(Debug, Clone)]
pub(crate) struct RowResult {
    pub(crate) outcome: LoadResult,
    /// Total CPU time of the system's nodes; `None` for an external cluster.
    pub(crate) servers_cpu: Option<Duration>,
}

impl RowResult {
    pub(crate) fn per_second(&self) -> u64 {
        let millis = u64::try_from(self.outcome.took.as_millis()).unwrap_or(u64::MAX);
        self.outcome.latencies.total() * 1_000 / millis.max(1)
    }

    fn cells(&self) -> String {
        format!(
            "{} | {} | {}",
            self.per_second(),
            milliseconds(self.outcome.latencies.percentile(50)),
            milliseconds(self.outcome.latencies.percentile(99)),
        )
    }

    fn cpu_cells(&self) -> String {
        let servers = self.servers_cpu;
        format!(
            "{} | {}",
            self.per_operation(self.outcome.own_cpu),
            servers.map_or_else(|| "?".to_owned(), |time| self.per_operation(time))
        )
    }

    /// Formats the time per operation in microseconds.
    fn per_operation(&self, time: Duration) -> String {
        let operations = u128::from(self.outcome.latencies.total().max(1));
        let tenths = time.as_nanos() / 100 / operations;
        format!("{}.{}", tenths / 10, tenths % 10)
    }

    fn example(&self) -> Option<String> {
        let example = self.outcome.example.as_ref()?;
        let plain = example.chars().filter(|c| !c.is_control());
        Some(plain.take(300).collect())
    }
}

/// Repeated measurements of one row, alternating between the two systems.
#[derive(Debug)]
pub(crate) struct Pairs {
    pub(crate) row: BenchRow,
    pub(crate) pairs: Vec<[RowResult; 2]>,
}

impl Pairs {
    /// Returns the median measurement of one system.
    pub(crate) fn median(&self, system: usize) -> Option<&RowResult> {
        let mut of_system: Vec<_> = self.pairs.iter().map(|pair| &pair[system]).collect();
        of_system.sort_by_key(|measured| measured.per_second());
        of_system.get(of_system.len() / 2).copied()
    }

    fn errors(&self, system: usize) -> u64 {
        let all = self.pairs.iter().map(|pair| &pair[system].outcome);
        all.map(|outcome| outcome.errors).sum()
    }

    /// Formats the ratio of the medians, followed by the lowest and highest ratio of any pair.
    fn ratios(&self, ours: &RowResult, theirs: &RowResult) -> String {
        let mut ratios: Vec<_> = self
            .pairs
            .iter()
            .map(|[ours, theirs]| hundredths(ours, theirs))
            .collect();
        ratios.sort_unstable();
        let middle = decimal(hundredths(ours, theirs));
        match ratios[..] {
            [low, .., high] => format!("{middle} ({} to {})", decimal(low), decimal(high)),
            _ => middle,
        }
    }
}

pub(crate) fn header() {
    println!("| row | ops/s | p50 ms | p99 ms | errors |");
    println!("|---|---:|---:|---:|---:|");
}

pub(crate) fn row(row: BenchRow, measured: &RowResult) {
    let errors = measured.outcome.errors;
    println!("| {} | {} | {errors} |", row.name(), measured.cells());
    if let Some(line) = measured.example() {
        println!("|   such as: {line} | | | | |");
    }
}

pub(crate) fn header_beside(peer: &str) {
    println!(
        "| row | Conclave ops/s | p50 ms | p99 ms | {peer} ops/s | p50 ms | p99 ms \
         | Conclave / {peer} | errors |"
    );
    println!("|---|---:|---:|---:|---:|---:|---:|---:|---:|");
}

pub(crate) fn row_beside(peer: &str, pairs: &Pairs) {
    let (Some(ours), Some(theirs)) = (pairs.median(0), pairs.median(1)) else {
        return;
    };
    println!(
        "| {} | {} | {} | {} | {}, {} |",
        pairs.row.name_beside(peer),
        ours.cells(),
        theirs.cells(),
        pairs.ratios(ours, theirs),
        pairs.errors(0),
        pairs.errors(1),
    );
    let mut examples = pairs.pairs.iter().flatten().filter_map(RowResult::example);
    if let Some(line) = examples.next() {
        println!("|   such as: {line} | | | | | | | | |");
    }
}

/// Prints the CPU time per operation, which shows whether the load generator favours one system.
pub(crate) fn cpu_beside(peer: &str, all: &[Pairs]) {
    println!("\nprocessor time per operation, in µs:\n");
    println!(
        "| row | generator for Conclave | Conclave's nodes | generator for {peer} | {peer}'s nodes |"
    );
    println!("|---|---:|---:|---:|---:|");
    for pairs in all {
        if let (Some(ours), Some(theirs)) = (pairs.median(0), pairs.median(1)) {
            println!(
                "| {} | {} | {} |",
                pairs.row.name_beside(peer),
                ours.cpu_cells(),
                theirs.cpu_cells()
            );
        }
    }
}

/// Prints the idle CPU usage of a system's nodes, as a share of one core.
pub(crate) fn idle(system: &str, used: Option<Duration>, during: Duration) {
    match used {
        Some(used) => {
            let tenths = used.as_micros() * 1_000 / during.as_micros().max(1);
            let (whole, part) = (tenths / 10, tenths % 10);
            println!("idle: the nodes of {system} take {whole}.{part} % of one core together");
        }
        None => println!("idle: unknown for an external cluster"),
    }
}

pub(crate) fn memory(system: &str, when: &str, nodes: &[(String, u64)]) {
    if nodes.is_empty() {
        println!("resident memory {when}: unknown for an external cluster");
    }
    for (name, bytes) in nodes {
        println!(
            "resident memory {when}: {system} {name} {} MB",
            bytes / 1_000_000
        );
    }
}

pub(crate) fn milliseconds(duration: Duration) -> String {
    let micros = duration.as_micros();
    format!("{}.{:02}", micros / 1_000, micros % 1_000 / 10)
}

/// Returns the ratio of the rates, in hundredths.
pub(crate) fn hundredths(ours: &RowResult, theirs: &RowResult) -> u64 {
    ours.per_second() * 100 / theirs.per_second().max(1)
}

pub(crate) fn decimal(hundredths: u64) -> String {
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::rows::LOAD;

    /// Returns a one-second result with `operations` operations of 1 ms each.
    pub(crate) fn measured(operations: u64) -> RowResult {
        let mut outcome = LoadResult {
            took: Duration::from_secs(1),
            own_cpu: Duration::from_millis(operations),
            ..LoadResult::default()
        };
        for _ in 0..operations {
            outcome.latencies.record(Duration::from_millis(1));
        }
        RowResult {
            outcome,
            servers_cpu: None,
        }
    }

    #[test]
    fn the_medians_are_compared_and_the_pairs_give_the_range() {
        let pairs = Pairs {
            row: LOAD,
            pairs: [(100, 100), (300, 100), (200, 50)]
                .map(|(ours, theirs)| [measured(ours), measured(theirs)])
                .into(),
        };
        let (ours, theirs) = (pairs.median(0).unwrap(), pairs.median(1).unwrap());
        assert_eq!((ours.per_second(), theirs.per_second()), (200, 100));
        assert_eq!(pairs.ratios(ours, theirs), "2.00 (1.00 to 4.00)");
    }

    #[test]
    fn processor_time_is_per_operation() {
        assert_eq!(measured(20).cpu_cells(), "1000.0 | ?");
    }
}
