//! Parsers for the values of flags. clap puts the flag and the wrong value before each message.

use std::ffi::OsStr;
use std::time::Duration;

use conclave_base::util::units;
use conclave_core::raft::RaftOptions;
use conclave_shared::memory_limit::MemoryLimit;

use super::{ConfigError, HostPort};

pub(super) fn size(text: &str) -> Result<u64, &'static str> {
    units::size(text).ok_or("expected a size such as 65536, 64M or 64MiB")
}

/// Parses `-memory-limit`; `off` is 0.
pub(super) fn memory_limit(text: &str) -> Result<u64, &'static str> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    units::size(text)
        .filter(|bytes| *bytes == 0 || *bytes >= MemoryLimit::LEAST_BYTES)
        .ok_or("expected `off`, or a size of at least 64MiB such as 512MiB or 2GiB")
}

pub(super) fn round_trip(text: &str) -> Result<Duration, &'static str> {
    let value = units::duration_flag(text)?;
    let allowed = RaftOptions::ROUND_TRIP..=RaftOptions::MAX_ROUND_TRIP;
    allowed
        .contains(&value)
        .then_some(value)
        .ok_or("must be between 50ms and 2s")
}

/// Parses `-remove-dead-after`. The minimum spans several elections, so that a restarting member is
/// not mistaken for a dead one.
pub(super) fn dead_after(text: &str) -> Result<Duration, &'static str> {
    let value = units::duration_flag(text)?;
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

pub(super) fn address(flag: &'static str, text: &str) -> Result<HostPort, ConfigError> {
    text.parse()
        .map_err(|source| ConfigError::Address { flag, source })
}

/// Refuses a secret or a token that was given in place of a file name. Later error messages would
/// print it.
pub(crate) fn refuse_secret_text(
    values: impl IntoIterator<Item: AsRef<OsStr>>,
) -> Result<(), ConfigError> {
    // The start of a private key, of a PEM file in Base64 (as Kubernetes stores it), and of a
    // token.
    const MARKS: [&str; 3] = ["PRIVATE KEY-----", "LS0tLS1CRUdJTi", "conclave_eyJ"];
    let is_secret = |text: &str| MARKS.iter().any(|mark| text.contains(mark));
    match values.into_iter().any(|value| is_secret(&value.as_ref().to_string_lossy())) {
        true => Err(ConfigError::Usage(
            "the text of a secret or token was given: -secret, CONCLAVE_SECRET and -token take the name of a file, \
             and conclave token revoke takes the token's name".to_owned(),
        )),
        false => Ok(()),
    }
}

/// A node name as one path component: `localhost:12000` becomes `localhost_12000`.
pub(super) fn file_name(name: &str) -> String {
    let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let text: String = name
        .chars()
        .map(|c| if safe(c) { c } else { '_' })
        .collect();
    match text.trim_start_matches('.') {
        "" => "node".to_owned(),
        text => text.to_owned(),
    }
}
