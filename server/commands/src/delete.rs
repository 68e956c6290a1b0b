//! `conclave del`.

use std::ffi::OsString;

use clap::Args;
use conclave_client::Conclave;
use conclave_shared::api::access::TOKEN_KEYS;
use conclave_shared::limits;
use serde_json::json;

use super::connection::WriteFlags;
use super::terminal::print_line;
use super::{CommandResult, key_name, multi, say};
use crate::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub struct DelFlags {
    /// The key.
    #[arg(required_unless_present = "prefix")]
    key: Option<OsString>,
    /// KEY is in base64, as --json prints a binary key.
    #[arg(long, conflicts_with = "prefix")]
    key_base64: bool,
    /// Delete only if the key's last write has this revision.
    #[arg(long, value_name = "N")]
    if_revision: Option<u64>,
    /// Delete all keys that start with this, at most 10,000, and print their number.
    #[arg(long, conflicts_with_all = ["key", "if_revision"])]
    prefix: Option<String>,
    /// With --prefix: only count the keys.
    #[arg(long, requires = "prefix", conflicts_with = "key")]
    dry_run: bool,
    /// With --prefix: above 10,000 keys, delete them in several steps instead of failing.
    #[arg(long, requires = "prefix", conflicts_with_all = ["key", "id"])]
    in_parts: bool,
    /// Delete a multi-master key.
    #[arg(long, conflicts_with_all = ["prefix", "if_revision", "id"])]
    multi: bool,
    #[command(flatten)]
    write: WriteFlags,
}

pub(crate) async fn run(flags: DelFlags) -> CommandResult {
    let key = &key_name::decode(flags.key.as_deref().unwrap_or_default(), flags.key_base64)?;
    if flags.multi {
        return multi::write(&flags.write, key_name::of_multi(key)?, None).await;
    }
    let cluster = flags.write.open()?;
    let deletion = match (&flags.prefix, flags.if_revision) {
        (Some(prefix), _) if flags.dry_run => cluster.delete_prefix(prefix).dry_run(),
        (Some(prefix), _) => return delete_prefix(&flags, &cluster, prefix).await,
        (None, Some(revision)) => cluster.delete_bytes(key).if_revision(revision),
        (None, None) => cluster.delete_bytes(key),
    };
    flags.write.send(deletion).await
}

async fn delete_prefix(flags: &DelFlags, cluster: &Conclave, prefix: &str) -> CommandResult {
    let too_many = match flags
        .write
        .named(cluster.delete_prefix(prefix))
        .send()
        .await
    {
        Ok(written) if written.count.is_none() && !flags.write.json => {
            say("an earlier attempt has deleted the keys; their number is not known");
            return Ok(0);
        }
        Ok(written) => return flags.write.print(written),
        Err(error) if error.status() == Some(413) && prefix.len() <= limits::LONG_KEY_BYTES => {
            error
        }
        Err(error) => return Err(error.into()),
    };
    if !flags.in_parts {
        let text = format!("{too_many}; add --in-parts to delete them in several steps");
        return Err(ToolError::new(Status::Data, text));
    }
    let mut count = 0;
    let revision = delete_in_parts(cluster, prefix, &mut count)
        .await
        .map_err(|error| {
            ToolError::after_parts(
                error,
                count,
                &format!("the deletion ended after {count} keys"),
            )
        })?;
    let json = json!({"prefix": prefix, "revision": revision, "count": count});
    let shown = if flags.write.json {
        &json
    } else {
        &json["count"]
    };
    print_line(&shown.to_string()).map(|()| 0)
}

/// Deletes the keys of one listing, and returns the last revision.
async fn delete_in_parts(
    cluster: &Conclave,
    prefix: &str,
    count: &mut u64,
) -> conclave_client::Result<u64> {
    let (mut listing, mut revision) = (cluster.list(prefix).without_values(), 0);
    while let Some(mut page) = listing.next_page().await? {
        // Deleting a wider prefix must neither end tokens nor make revoked ones valid again.
        for kept in TOKEN_KEYS.into_iter().filter(|it| !prefix.starts_with(it)) {
            page.records
                .retain(|it| !it.key_bytes().starts_with(kept.as_bytes()));
        }
        for part in page.records.chunks(limits::OPS_PER_REQUEST) {
            let deletes: Vec<_> = part
                .iter()
                .map(|it| key_name::operation("delete", it.key_bytes()))
                .collect();
            let transaction = cluster.transaction(json!({"then": deletes}).to_string());
            revision = transaction.send().await?.revision;
            *count += part.len() as u64;
        }
    }
    Ok(revision)
}
