//! `conclave usage` and `quota`: the space that prefixes take, and may take.

use std::io::{self, IsTerminal as _};

use bytesize::ByteSize;
use clap::{Args, ValueEnum};
use conclave_base::util::text::escape_controls;
use conclave_base::util::units;
use conclave_client::{Conclave, QuotaInfo, Usage};
use serde_json::json;

use super::connection::{ClusterFlags, GuardFlags};
use super::terminal::{Table, print_line};
use super::{CommandResult, say};
use crate::tool::{Status, ToolError};

pub(crate) const USAGE_HELP: &str = "\
The first row is the total. The 100 largest folders follow, and then each quota that can refuse a
key of the prefix. A size counts names and values; a quota also counts a fixed overhead for each key.
A pipe gets the sizes in bytes.

Examples:
  conclave usage
  conclave usage teams/shop/

Exit codes: 0 done, 64 invalid command line, 69 no node or no leader, 77 refused, 78 invalid -c file.";

pub(crate) const QUOTA_HELP: &str = "\
A write that would take the prefix above its quota is refused. Deletes, and writes that do not grow
the prefix, always pass. Quotas may nest. This command needs admin; conclave usage shows the quotas.

Examples:
  conclave quota set teams/shop/ 50MiB
  conclave quota rm teams/shop/

Exit codes: 0 done, 1 there is no such quota, 64 invalid command line, 65 too many quotas,
69 no node or no leader (nothing was changed), 74 no space, 75 the outcome is unknown, 77 refused,
78 invalid -c file.";

#[derive(Debug, Args)]
pub struct UsageFlags {
    /// Measure the keys that start with this.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Print the JSON of /api/usage, with the field quotas of /api/quotas.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn usage(flags: UsageFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let (usage, quotas) = tokio::join!(cluster.usage(&flags.prefix), cluster.quotas(&flags.prefix));
    let (usage, quotas) = (usage?, quotas?);
    if flags.json {
        let mut json = json!(usage);
        json["quotas"] = json!(quotas);
        return print_line(&json.to_string()).map(|()| 0);
    }
    let mut table = Table::new(["KIND", "KEYS", "SIZE", "LIMIT", "USED", "PREFIX"]);
    table.print(rows(&flags.prefix, &usage, &quotas))?;
    let (shown, all) = (usage.folders.len() as u64, usage.folder_count);
    if shown < all {
        say(&format!("these are the {shown} largest of {all} folders"));
    }
    Ok(0)
}

fn rows(prefix: &str, usage: &Usage, quotas: &[QuotaInfo]) -> Vec<[String; 6]> {
    let is_terminal = io::stdout().is_terminal();
    let size = |bytes: u64| {
        if is_terminal {
            ByteSize(bytes).to_string()
        } else {
            bytes.to_string()
        }
    };
    let measured = |kind: &str, prefix: &str, keys: u64, bytes: u64| {
        [kind, &keys.to_string(), &size(bytes), "-", "-", prefix].map(str::to_owned)
    };
    let mut rows = vec![measured("total", prefix, usage.keys, usage.bytes)];
    for folder in &usage.folders {
        rows.push(measured(
            "folder",
            &folder.prefix,
            folder.keys,
            folder.bytes,
        ));
    }
    for quota in quotas {
        let (used, limit) = (quota.used_bytes, quota.limit_bytes);
        let percent = used.saturating_mul(100).checked_div(limit);
        let share = percent.map_or("-".to_owned(), |it| format!("{it}%"));
        let row = [
            "quota",
            "-",
            &size(used),
            &size(limit),
            &share,
            &quota.prefix,
        ];
        rows.push(row.map(str::to_owned));
    }
    rows
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum QuotaVerb {
    /// Set or change a quota.
    Set,
    /// Remove a quota.
    Rm,
}

#[derive(Debug, Args)]
pub struct QuotaFlags {
    /// The change to make.
    action: QuotaVerb,
    /// The quota counts the keys that start with this.
    prefix: String,
    /// For set: the limit, such as 65536, 50M or 50MiB.
    #[arg(value_parser = parse_size)]
    size: Option<u64>,
    /// For set: confirm an empty PREFIX, which limits all keys together.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    units::size(text).ok_or("expected a size such as 65536, 50M or 50MiB")
}

pub(crate) async fn quota(flags: QuotaFlags) -> CommandResult {
    let cluster = flags.guard.apply(flags.connection.open()?);
    let refuse = |text| Err(ToolError::new(Status::Usage, text));
    match (flags.action, flags.size) {
        // An unset variable in a script would otherwise stop the writes of everybody.
        (QuotaVerb::Set, _) if flags.prefix.is_empty() && !flags.all => {
            return refuse("the prefix is empty; to limit all keys together, add --all");
        }
        (QuotaVerb::Set, None) => return refuse("`quota set` needs a SIZE, such as 50MiB"),
        (QuotaVerb::Rm, Some(_)) => return refuse("`quota rm` takes no SIZE"),
        (QuotaVerb::Set, Some(size)) => {
            cluster.set_quota(&flags.prefix, size).await?;
            warn_of_prefix(&flags.prefix);
            warn_if_exceeded(&cluster, &flags.prefix).await;
        }
        (QuotaVerb::Rm, None) => cluster.remove_quota(&flags.prefix).await?,
    }
    Ok(0)
}

/// Warns of a prefix that is valid but probably a mistake. `user:` and `team-` end in a separator.
fn warn_of_prefix(prefix: &str) {
    let name = escape_controls(prefix);
    let problem = if prefix.ends_with('*') {
        "`*` is not a wildcard here; remove this quota, and set it without the `*`".to_owned()
    } else if prefix.ends_with(char::is_alphanumeric) {
        format!(
            "this also limits keys such as `{name}2/a`; for one folder, remove this quota, and set it for `{name}/`"
        )
    } else {
        return;
    };
    say(&format!("warning: `{name}`: {problem}"));
}

async fn warn_if_exceeded(cluster: &Conclave, prefix: &str) {
    // The quota is set, so an error only costs the warning.
    let quotas = cluster.quotas(prefix).await.unwrap_or_default();
    if let Some(quota) = quotas.iter().find(|it| it.prefix == prefix)
        && quota.used_bytes > quota.limit_bytes
    {
        say(&format!(
            "warning: `{}` already takes {}, so every write that grows it is refused",
            escape_controls(prefix),
            ByteSize(quota.used_bytes)
        ));
    }
}
