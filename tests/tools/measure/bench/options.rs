//! The command line of the bench.

use std::num::{NonZeroU64, ParseIntError};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use clap::builder::{ArgPredicate, RangedU64ValueParser};

use crate::median;
use crate::rows::BenchRow;

/// Maximum value size against etcd: a request must fit in one HTTP/2 frame.
const BESIDE_ETCD: usize = 16_000;
/// etcd runs with its default election timeout of 1 s, which must cover several round trips.
const MAX_RTT_MS: u64 = 250;

/// Starts three nodes of BINARY on this machine and prints a table with one row per benchmark.
#[derive(Debug, Clone, Parser)]
#[command(name = "conclave-bench")]
pub(crate) struct Options {
    /// The server [default: `CONCLAVE_BIN`, or else `conclave` in this program's directory].
    pub(crate) binary: Option<PathBuf>,
    /// Measure running nodes instead, as `host:port` or URLs. The leader is detected.
    #[arg(long = "url", value_name = "LIST", value_delimiter = ',', value_parser = address)]
    pub(crate) urls: Vec<String>,
    /// Duration of each measurement; 2 with --rtt, 3 with --everyday or --sharing, or else 1 with --beside.
    #[arg(long, default_value = "10", value_parser = seconds)]
    #[arg(default_value_if("rtt", ArgPredicate::IsPresent, "2"))]
    #[arg(default_value_if("everyday", "true", "3"))]
    #[arg(default_value_if("beside", ArgPredicate::IsPresent, "1"))]
    #[arg(default_value_if("sharing", "true", "3"))]
    pub(crate) seconds: Duration,
    /// Number of keys that the requests are spread over.
    #[arg(long, default_value = "100000", value_parser = at_least::<usize>(1))]
    pub(crate) keys: usize,
    /// Value size in bytes.
    #[arg(long = "value", default_value = "256", value_parser = at_least::<usize>(12))]
    pub(crate) value_bytes: usize,
    /// Run only the rows whose name contains this text; may be repeated. The initial load always
    /// runs.
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub(crate) only: Vec<String>,
    /// Kill and restart a follower after the initial load and at the end. Prints time and memory.
    #[arg(long, conflicts_with_all = ["urls", "inmem", "etcd", "consul", "beside", "streams"])]
    pub(crate) restart: bool,
    /// Keep the nodes' data in memory only.
    #[arg(long)]
    pub(crate) inmem: bool,
    /// Also start three members of this etcd, run each row against both in turn, and print ratios.
    #[arg(long, value_name = "PATH")]
    pub(crate) etcd: Option<PathBuf>,
    /// As --etcd, with three servers of this Consul.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["etcd", "beside", "streams"])]
    pub(crate) consul: Option<PathBuf>,
    /// Drive Conclave through its etcd API, with the gRPC client that drives etcd. Adds the row `mix`.
    #[arg(long, requires = "etcd", conflicts_with_all = ["urls", "plain", "profile"])]
    pub(crate) etcd_api: bool,
    /// Measure the processor time of listings, past reads, watches and renewals beside --etcd, at two
    /// sizes. Exits with 1 if a row takes more than 1.5 times etcd's at the larger size. --only selects
    /// the groups `listings`, `history`, `watches: puts`, `watches: deletes` and `leases`. The groups
    /// `long: overwrites`, `long: unique names` and `resume` have fixed limits, and need no etcd.
    #[arg(long, conflicts_with_all = ["urls", "secure", "profile", "beside", "consul"])]
    #[arg(conflicts_with_all = ["restart", "read_replicas"])]
    pub(crate) growth: bool,
    /// With --growth: the length of the long histories. 2900000 overwrites take nearly 1 GiB, the
    /// default limit of a history.
    #[arg(long, default_value = "1000000", value_parser = at_least::<u64>(1_000), requires = "growth")]
    pub(crate) revisions: u64,
    /// Measure everyday jobs with --etcd or --beside: a quiet cluster, leases, locks, large values and listings.
    /// Prints latency, processor time and disk bytes. `--only quiet` takes two minutes.
    #[arg(long, conflicts_with_all = ["urls", "secure", "profile", "growth", "single_node"])]
    #[arg(conflicts_with_all = ["rtt", "streams", "keys", "value_bytes", "read_replicas"])]
    pub(crate) everyday: bool,
    /// Measure whole commands, such as `get` and `ls -r`: with all nodes up, and with the first address silent.
    #[arg(long, conflicts_with_all = ["urls", "etcd", "consul", "beside", "rtt", "restart"])]
    #[arg(conflicts_with_all = ["keys", "only", "profile", "secure", "plain", "streams"])]
    #[arg(conflicts_with_all = ["growth", "read_replicas"])]
    pub(crate) commands: bool,
    /// With --beside: compare single nodes instead of clusters of three.
    #[arg(long, requires = "beside", conflicts_with_all = ["rtt", "etcd", "consul"])]
    pub(crate) single_node: bool,
    /// Measure increments against compare-and-swap in --etcd, a semaphore against a mutex, and puts with
    /// 1,000 quotas against puts without. Exits with 1 if a median ratio is below its bar.
    #[arg(long, requires = "etcd", conflicts_with_all = ["urls", "secure", "profile", "growth"])]
    #[arg(conflicts_with_all = ["rtt", "streams", "keys", "read_replicas", "everyday", "etcd_api"])]
    pub(crate) sharing: bool,
    /// Compare with another server build, and print each row's median ratio with its 95 % interval.
    /// Exits with 1 if a whole interval is below 0.98. A read without a level has lower bars.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["urls", "etcd", "streams"])]
    pub(crate) beside: Option<PathBuf>,
    /// Put this round trip between the nodes, and measure the latency of single calls instead, on the
    /// leader and on a follower. With --etcd or --beside, it prints ratios but fails no row.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=MAX_RTT_MS))]
    #[arg(conflicts_with_all = ["urls", "keys", "value_bytes", "restart", "consul", "etcd_api"])]
    #[arg(conflicts_with_all = ["growth", "profile", "secure", "plain", "streams", "rate"])]
    pub(crate) rtt: Option<u64>,
    /// Measure what read replicas cost the leader: 0, 4 and 16 of them, and a distant and a frozen one.
    #[arg(long, conflicts_with_all = ["urls", "etcd", "consul", "beside", "rtt", "restart"])]
    #[arg(conflicts_with_all = ["keys", "only", "inmem", "profile", "secure", "plain", "streams"])]
    pub(crate) read_replicas: bool,
    /// Measurements of each row per system, of which the median counts; 5 with --everyday, --sharing or
    /// --commands, and else 60 with --beside unless --rtt is given.
    #[arg(long, default_value = "1", value_parser = at_least::<u64>(1))]
    #[arg(default_value_if("rtt", ArgPredicate::IsPresent, "1"))]
    #[arg(default_value_if("everyday", "true", "5"))]
    #[arg(default_value_if("beside", ArgPredicate::IsPresent, "60"))]
    #[arg(default_value_if("commands", "true", "5"))]
    #[arg(default_value_if("sharing", "true", "5"))]
    pub(crate) repeat: u64,
    /// Also print the processor time of a put by thread.
    #[arg(long, conflicts_with_all = ["urls", "beside", "streams"])]
    pub(crate) profile: bool,
    /// Use TLS, for --etcd too. HTTP clients send a token, and gRPC clients a certificate.
    /// With --beside, puts need a ratio of 0.9 and gets of 0.75.
    #[arg(long)]
    pub(crate) secure: bool,
    /// With --secure: clients send their token without TLS.
    #[arg(long)]
    pub(crate) plain: bool,
    #[command(flatten)]
    pub(crate) streams: StreamFlags,
    /// With --watch: writes per second.
    #[arg(long, default_value = "1000", value_parser = at_least::<u64>(1))]
    pub(crate) rate: u64,
}

/// Which change streams are measured instead of puts and gets.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "streams", conflicts_with_all = ["growth", "secure"])]
pub(crate) struct StreamFlags {
    /// Measure change streams instead, with 0, 1, 100 and 1,000 watchers on one node.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Measure change streams without watchers, and with this number.
    #[arg(long, value_parser = at_least::<usize>(1))]
    pub(crate) watchers: Option<usize>,
    /// Measure how this number of watchers that never read affects 20 others at full write load.
    #[arg(long, conflicts_with = "etcd")]
    pub(crate) stalled: Option<usize>,
}

impl Options {
    /// Parses the command line.
    ///
    /// # Errors
    ///
    /// A value does not fit the other flags.
    pub(crate) fn checked() -> Result<Self> {
        let options = Self::parse();
        ensure!(
            options.etcd.is_none() || options.value_bytes <= BESIDE_ETCD,
            "values of more than {BESIDE_ETCD} bytes cannot be used with --etcd"
        );
        ensure!(
            !options.everyday || options.etcd.is_some() || options.beside.is_some(),
            "--everyday needs --etcd or --beside"
        );
        let (least, most) = (median::LEAST, median::MOST);
        ensure!(
            options.beside.is_none()
                || options.rtt.is_some()
                || options.everyday
                || (least..=most).contains(&options.repeat),
            "--repeat with --beside must be {least} to {most} to compute a 95 % confidence interval"
        );
        Ok(options)
    }

    /// Returns true if `--only` selects the row.
    pub(crate) fn wants(&self, row: BenchRow) -> bool {
        self.only.iter().any(|text| row.name().contains(text))
    }
}

fn at_least<T: TryFrom<u64>>(least: u64) -> RangedU64ValueParser<T> {
    RangedU64ValueParser::new().range(least..)
}

fn seconds(text: &str) -> Result<Duration, ParseIntError> {
    text.parse()
        .map(|it: NonZeroU64| Duration::from_secs(it.get()))
}

fn address(url: &str) -> Result<String> {
    let split = conclave_tests::http::split_url(url.trim());
    Ok(split.context("not a valid address")?.0)
}
