//! What the tools say about a saved state or a data directory.

use std::io;
use std::time::Duration;

use bytesize::ByteSize;
use conclave_api::multi::state_file::MultiTotals;
use conclave_base::runtime::clock;
use conclave_base::util::units::date;
use conclave_commands::tool::{Status, ToolError};
use conclave_core::storage::{DirectoryError, StateSummary};
use conclave_shared::memory_limit::MemoryLimit;

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn directory_error(error: DirectoryError) -> ToolError {
    let status = match &error {
        DirectoryError::Io { source, .. } => match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Status::NoInput,
            _ => Status::Disk,
        },
        DirectoryError::Locked(_) => Status::Busy,
        DirectoryError::Foreign { .. }
        | DirectoryError::Unfinished(_)
        | DirectoryError::IdentityLost(_)
        | DirectoryError::IdentityDamaged { .. }
        | DirectoryError::OtherFormat { .. }
        | DirectoryError::SeekingDamaged { .. }
        | DirectoryError::OtherName { .. }
        | DirectoryError::Removed { .. } => Status::Data,
    };
    let advice = match status {
        Status::Busy => ": stop the node first",
        _ => "",
    };
    ToolError::new(status, format!("{error}{advice}"))
}

/// Summarises a state for the report.
pub(super) fn summary(figures: &StateSummary) -> String {
    let StateSummary {
        revision,
        keys,
        locks,
        last,
        members,
        ..
    } = figures;
    if figures.is_of_etcd() {
        return format!("revision {revision} of etcd, keys {keys}");
    }
    let members: Vec<_> = members
        .iter()
        .map(|(id, (member, votes))| {
            let role = if *votes { "" } else { ", learner" };
            format!("`{}` (id {id}{role})", member.name)
        })
        .collect();
    format!(
        "revision {revision}, keys {keys}, locks {locks}, last entry {} of term {}\n  previous members: {}",
        last.index,
        last.term,
        members.join(", ")
    )
}

/// Says how old the data is, and which memory limit it needs.
pub(super) fn say_age_and_memory(figures: &StateSummary, multi: MultiTotals, say: fn(&str)) {
    let ms = figures.last_write_ms;
    let age = Duration::from_secs(clock::wall_ms().saturating_sub(ms) / 1_000);
    let when = format!("{}, {} ago", date(ms), humantime::format_duration(age));
    say(&match ms {
        0 => "last write: none".to_owned(),
        // etcd stores no times.
        _ if figures.is_of_etcd() => format!("last write: before etcd was read at {when}"),
        _ => format!("last write: {when}"),
    });
    let footprint = figures.footprint + multi.footprint;
    say(&format!(
        "the data takes {} in memory: each node needs a memory limit of at least {} MiB",
        ByteSize(footprint),
        MemoryLimit::mib_needed_for(footprint)
    ));
}
