//! `conclave incr`: adds to a counter.

use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;

use super::CommandResult;
use super::connection::WriteFlags;
use super::terminal::print_line;

pub(crate) const HELP: &str = "\
The key holds a decimal 64-bit number. An absent key counts as 0, and an existing one keeps its TTL
or lease. A repetition with the same --id prints the first sum, and adds nothing.

Examples:
  conclave incr builds/number
  conclave incr stock/apples --by -3
  conclave incr logins/ada --ttl 1m

Exit codes: 0 done, 1 the value is no number, the sum does not fit or a lock is lost,
64 invalid command line, 69 no node or no leader (nothing was changed), 74 no space,
75 the outcome is unknown, 77 refused, 78 invalid -c file.";

#[derive(Debug, Args)]
pub struct IncrFlags {
    /// The key.
    key: String,
    /// The number to add. It may be negative.
    #[arg(
        long,
        value_name = "N",
        default_value = "1",
        allow_negative_numbers = true
    )]
    by: i64,
    /// If this creates the key, let it expire after this time, such as 30s or 7d.
    #[arg(long, value_name = "TIME", value_parser = duration_flag)]
    ttl: Option<Duration>,
    #[command(flatten)]
    write: WriteFlags,
}

pub(crate) async fn run(flags: IncrFlags) -> CommandResult {
    let mut increment = flags.write.open()?.increment(&flags.key, flags.by);
    if let Some(ttl) = flags.ttl {
        increment = increment.ttl(ttl);
    }
    if let Some(id) = &flags.write.id {
        increment = increment.id(id);
    }
    let sum = increment.send().await?;
    if flags.write.json {
        print_line(&sum.json)?;
    } else {
        print_line(&sum.value.to_string())?;
    }
    Ok(0)
}
