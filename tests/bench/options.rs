//! The command line of the bench.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::median;

pub(crate) const USAGE: &str = "\
conclave-bench [flags] [BINARY]

Starts three nodes of BINARY (else of CONCLAVE_BIN, else of `conclave` beside this program) on this
machine and prints one table.

  --url LIST     measure running nodes instead: host:port or http://host:port, separated by commas;
                 the first one that leads counts as the leader
  --seconds N    time for each row (10)
  --keys N       keys that the requests are spread over (100000)
  --value N      bytes of each value (256)
  --only TEXT    only rows whose name contains TEXT; the keys are loaded all the same
  --secure       the nodes of BINARY get a secret, and clients use HTTPS and a token. With --beside, a
                 row fails below 0.9 for puts and below 0.75 for gets
  --inmem        nodes without a disk
  --etcd PATH    also start three members of this etcd server binary and run each row against both
                 systems, one after the other, while the other one is idle; prints the ratios
  --goals        with --etcd: also measure a stale read beside an empty axum handler, and print which
                 goals are met
  --watch        measure change streams instead, of 1, 100 and 1,000 watchers at one node
  --watchers N   with --watch: only N watchers
  --rate N       with --watch: writes per second (1000)
  --stalled N    measure what N watchers that never read do to 20 others at full write load
  --repeat N     with --etcd: measure each row but the load N times for each system, in turns, and
                 print the medians (1)
  --beside PATH  instead of all this, start three nodes of BINARY and three of PATH, another build of
                 the server, and measure both in turns: puts by 1 and by 64 clients, and gets at each
                 level. Prints the median of the ratios BINARY / PATH and its 95 % interval. When a
                 whole interval is below 0.98, BINARY is slower, and the exit code is 1. With --repeat
                 pairs (60) of --seconds each (1) it takes about 13 minutes on two cores";

/// Pairs per row and seconds per measurement when comparing builds. Many short
/// measurements are more informative than a few long ones.
const PAIRS_BESIDE: u64 = 60;
const SECONDS_BESIDE: u64 = 1;

/// Maximum value size against etcd: a request must fit in one HTTP/2 frame.
const BESIDE_ETCD: usize = 16_000;

/// What to measure.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) binary: Option<PathBuf>,
    pub(crate) urls: Vec<String>,
    pub(crate) seconds: Duration,
    pub(crate) keys: usize,
    pub(crate) value_bytes: usize,
    pub(crate) only: String,
    pub(crate) node_args: Vec<String>,
    pub(crate) etcd: Option<PathBuf>,
    /// Another build of the server.
    pub(crate) beside: Option<PathBuf>,
    pub(crate) repeat: u64,
    pub(crate) goals: bool,
    pub(crate) secure: bool,
    pub(crate) watch: Option<WatchMode>,
    pub(crate) rate: u64,
}

/// Which change streams are measured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WatchMode {
    /// Numbers of reading watchers, one row each.
    Readers(Vec<usize>),
    /// Number of watchers that never read.
    Stalled(usize),
}

impl Options {
    /// Returns `None` when help is asked for.
    ///
    /// # Errors
    ///
    /// A flag is unknown, or its value is missing or invalid.
    pub(crate) fn parse(mut args: impl Iterator<Item = String>) -> Result<Option<Self>> {
        let mut options = Self {
            binary: None,
            urls: Vec::new(),
            seconds: Duration::from_secs(10),
            keys: 100_000,
            value_bytes: 256,
            only: String::new(),
            node_args: Vec::new(),
            etcd: None,
            beside: None,
            repeat: 1,
            goals: false,
            secure: false,
            watch: None,
            rate: 1_000,
        };
        let (mut seconds, mut repeat) = (None, None);
        while let Some(arg) = args.next() {
            let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "-h" | "--help" => return Ok(None),
                "--url" => options.urls = addresses(&value()?)?,
                "--seconds" => seconds = Some(number(&value()?)?.max(1)),
                "--keys" => options.keys = usize::try_from(number(&value()?)?)?.max(1),
                "--value" => options.value_bytes = usize::try_from(number(&value()?)?)?.max(8),
                "--only" => options.only = value()?,
                "--inmem" => options.node_args.push("-inmem".to_owned()),
                "--etcd" => options.etcd = Some(value()?.into()),
                "--beside" => options.beside = Some(value()?.into()),
                "--secure" => options.secure = true,
                "--goals" => options.goals = true,
                "--watch" if options.watch.is_none() => {
                    options.watch = Some(WatchMode::Readers(vec![1, 100, 1_000]));
                }
                "--watch" => {}
                "--watchers" => {
                    let watchers = usize::try_from(number(&value()?)?.max(1))?;
                    options.watch = Some(WatchMode::Readers(vec![watchers]));
                }
                "--stalled" => {
                    let stalled = usize::try_from(number(&value()?)?)?;
                    options.watch = Some(WatchMode::Stalled(stalled));
                }
                "--rate" => options.rate = number(&value()?)?.max(1),
                "--repeat" => repeat = Some(number(&value()?)?.max(1)),
                flag if flag.starts_with('-') => bail!("unknown flag `{flag}`\n\n{USAGE}"),
                path => options.binary = Some(path.into()),
            }
        }
        if options.beside.is_some() {
            options.measure_beside(repeat)?;
        }
        options.repeat = repeat.unwrap_or(options.repeat);
        options.seconds = seconds.map_or(options.seconds, Duration::from_secs);
        ensure!(
            options.etcd.is_none() || options.value_bytes <= BESIDE_ETCD,
            "values of more than {BESIDE_ETCD} bytes cannot be measured beside etcd"
        );
        ensure!(
            options.etcd.is_some() || !options.goals,
            "--goals needs --etcd"
        );
        ensure!(
            (options.etcd.is_none() && !options.secure) || options.watch.is_none(),
            "change streams are not measured with --etcd or --secure"
        );
        Ok(Some(options))
    }

    /// Applies the defaults for comparing two builds and validates the options.
    fn measure_beside(&mut self, repeat: Option<u64>) -> Result<()> {
        let others = self.etcd.is_some() || self.watch.is_some() || self.goals;
        ensure!(
            !others && self.urls.is_empty(),
            "--beside measures by itself: give no --url, --etcd, --goals, --watch or --stalled"
        );
        self.seconds = Duration::from_secs(SECONDS_BESIDE);
        self.repeat = repeat.unwrap_or(PAIRS_BESIDE);
        ensure!(
            (median::LEAST..=median::MOST).contains(&self.repeat),
            "--repeat with --beside is {} to {}: fewer pairs say nothing for sure",
            median::LEAST,
            median::MOST
        );
        Ok(())
    }
}

fn number(text: &str) -> Result<u64> {
    text.parse()
        .with_context(|| format!("`{text}` is no number"))
}

fn addresses(list: &str) -> Result<Vec<String>> {
    let mut addresses = Vec::new();
    for url in list.split(',').filter(|url| !url.is_empty()) {
        let (address, _) = conclave_tests::http::split_url(url.trim())
            .with_context(|| format!("`{url}` is no address"))?;
        addresses.push(address);
    }
    ensure!(!addresses.is_empty(), "--url names no node");
    Ok(addresses)
}
