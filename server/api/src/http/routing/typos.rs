//! Recognises a path that was probably meant for a route, but has none or is a valid key of the
//! consens API.

use http::{HeaderName, HeaderValue};

pub(super) const HINT: HeaderName = HeaderName::from_static("conclave-hint");

/// Routes below `/api` whose names are never a key's first segment. A client that leaves `/api` out
/// would take the stored key for a granted lock or lease, or for an applied transaction.
pub(super) const BELOW_API: [&str; 3] = ["leases", "locks", "txn"];

/// Returns what to do about a path whose first segment is in [`BELOW_API`].
pub(super) fn missing_api(first: &str, path: &str) -> String {
    format!("use `/api/{first}`, or `/api/keys{path}` for the key of this name")
}

/// Returns what to do about a reserved path that has no route.
pub(super) fn advice(path: &str) -> &'static str {
    if path.starts_with("/api/locks/") {
        return "write a `/` in a lock's name as `%2F`, as in `/api/locks/jobs%2Fleader`";
    }
    if path == "/healthz" {
        return "the probes are `/livez` and `/readyz`";
    }
    "`GET /` lists all routes"
}

/// Returns a hint when a first segment resembles a reserved one or one of [`BELOW_API`], or is an
/// API version such as etcd's `v2`.
pub(super) fn hint(first: &str, reserved: &[&str]) -> Option<HeaderValue> {
    let first = first.to_ascii_lowercase();
    let is_version = first
        .strip_prefix('v')
        .is_some_and(|number| number.parse::<u8>().is_ok());
    // Allow one typo, except in two-letter segments such as `ui`: too many ordinary keys would
    // match.
    let is_near = |word: &&str| {
        first.len().abs_diff(word.len()) <= 1
            && strsim::osa_distance(&first, word) <= usize::from(word.len() > 2)
    };
    let meant = match first.as_str() {
        _ if is_version => "api/keys",
        "lease" | "leases" => "api/leases",
        "lock" | "locks" => "api/locks",
        "txn" | "txns" | "transaction" | "transactions" => "api/txn",
        _ => match reserved.iter().copied().find(is_near)? {
            // This segment is reserved, but has no route.
            "healthz" => "readyz",
            near => near,
        },
    };
    let text = format!(
        "this path is not a route, so the whole path is used as a key; did you mean /{meant}?"
    );
    HeaderValue::try_from(text).ok()
}
