//! Parsers for the values of flags. clap puts the flag and the wrong value before each message.

use std::time::Duration;

use crate::raft::RaftOptions;
use crate::units;

pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    units::duration_or_seconds(text).ok_or("expected a duration such as 500ms, 30s, 1h30m or 7d")
}

pub(super) fn size(text: &str) -> Result<u64, &'static str> {
    units::size(text).ok_or("expected a size such as 65536, 64M or 64MiB")
}

pub(super) fn round_trip(text: &str) -> Result<Duration, &'static str> {
    let value = duration(text)?;
    let allowed = RaftOptions::ROUND_TRIP..=RaftOptions::LONGEST_ROUND_TRIP;
    allowed
        .contains(&value)
        .then_some(value)
        .ok_or("must be between 50ms and 2s")
}

/// Must span several elections, so that a restarting member is not mistaken for a dead one.
pub(super) fn dead_after(text: &str) -> Result<Duration, &'static str> {
    let value = duration(text)?;
    (value >= Duration::from_secs(5))
        .then_some(value)
        .ok_or("must not be shorter than 5s")
}

/// Parses one entry of `-hosts`. An empty entry is allowed, as after a trailing comma.
pub(super) fn host_name(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('.');
    let name = text.strip_prefix("*.").unwrap_or(text);
    let is_name = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_name || text.parse::<std::net::IpAddr>().is_ok())
        .then(|| text.to_ascii_lowercase())
        .ok_or(
            "expected a host name without scheme and port, such as kv.example.com or *.example.com",
        )
}
