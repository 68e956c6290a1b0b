//! The command line of the bench.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::median;

pub(crate) const USAGE: &str = "\
conclave-bench [flags] [BINARY]

Starts three nodes of BINARY on this machine and prints a table with one row per benchmark.
BINARY defaults to CONCLAVE_BIN, or else to `conclave` in this program's directory.

  --url LIST     measure running nodes instead: host:port or http://host:port, separated by commas;
                 the leader is detected automatically
  --seconds N    duration of each measurement (default: 10)
  --keys N       number of keys that the requests are spread over (default: 100000)
  --value N      value size in bytes (default: 256)
  --only TEXT    run only the rows whose name contains TEXT; the initial data load always runs
  --secure       secure the nodes of BINARY; clients use HTTPS and a token. With --beside, the
                 required throughput ratio is 0.9 for puts and 0.75 for gets
  --plain        with --secure: clients send their token without TLS, so only nodes use TLS
  --inmem        keep the nodes' data in memory only
  --etcd PATH    also start three members of this etcd binary, run each row against one system at
                 a time, and print the throughput ratios
  --goals        with --etcd: also compare stale reads with an empty axum handler, and print which
                 performance goals are met
  --watch        measure change streams instead, with 1, 100 and 1,000 watchers on one node
  --watchers N   with --watch: measure only with N watchers
  --rate N       with --watch: writes per second (default: 1000)
  --stalled N    measure how N watchers that never read affect 20 others at full write load
  --repeat N     with --etcd: measure each row except the initial load N times per system,
                 alternating between the systems, and print the medians (default: 1)
  --beside PATH  compare BINARY with another server build, on three nodes each: puts by 1 and 64
                 clients, and gets at each read level. Prints the median throughput ratio
                 BINARY / PATH and its 95 % confidence interval. Exits with 1 if a whole interval
                 is below 0.98. Defaults to --repeat 60 --seconds 1, which takes about 13 minutes
                 on two cores";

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
    /// Another server build to compare with.
    pub(crate) beside: Option<PathBuf>,
    pub(crate) repeat: u64,
    pub(crate) goals: bool,
    pub(crate) secure: bool,
    pub(crate) plain: bool,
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
            plain: false,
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
                "--value" => options.value_bytes = usize::try_from(number(&value()?)?)?.max(12),
                "--only" => options.only = value()?,
                "--inmem" => options.node_args.push("-inmem".to_owned()),
                "--etcd" => options.etcd = Some(value()?.into()),
                "--beside" => options.beside = Some(value()?.into()),
                "--plain" => options.plain = true,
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
            "values of more than {BESIDE_ETCD} bytes cannot be used with --etcd"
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
            "--beside cannot be combined with --url, --etcd, --goals, --watch or --stalled"
        );
        self.seconds = Duration::from_secs(SECONDS_BESIDE);
        self.repeat = repeat.unwrap_or(PAIRS_BESIDE);
        ensure!(
            (median::LEAST..=median::MOST).contains(&self.repeat),
            "--repeat with --beside must be {} to {} to compute a 95 % confidence interval",
            median::LEAST,
            median::MOST
        );
        Ok(())
    }
}

fn number(text: &str) -> Result<u64> {
    text.parse()
        .with_context(|| format!("`{text}` is not a number"))
}

fn addresses(list: &str) -> Result<Vec<String>> {
    let mut addresses = Vec::new();
    for url in list.split(',').filter(|url| !url.is_empty()) {
        let (address, _) = conclave_tests::http::split_url(url.trim())
            .with_context(|| format!("`{url}` is not a valid address"))?;
        addresses.push(address);
    }
    ensure!(!addresses.is_empty(), "--url needs at least one address");
    Ok(addresses)
}
