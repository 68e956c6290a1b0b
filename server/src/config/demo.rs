//! How a node learns that it belongs to `conclave demo`.

/// The variable that the demo sets for its nodes while its terminal takes keys.
pub(crate) const IN_DEMO: &str = "CONCLAVE_IN_DEMO";

/// Returns true if the node belongs to a demo whose terminal takes keys.
#[expect(
    clippy::disallowed_methods,
    reason = "part of reading the configuration"
)]
pub(crate) fn is_in_demo() -> bool {
    std::env::var_os(IN_DEMO).is_some_and(|value| value == "true")
}
