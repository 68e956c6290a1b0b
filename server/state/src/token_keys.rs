//! The keys that `security` names for a token, and that `node` reads.

/// The keys that concern one token.
#[derive(Debug, Default)]
pub struct TokenKeys {
    /// Each of these revokes the token while it exists.
    pub revocations: Vec<String>,
    /// The record of the token's name; `None` if no record can concern the token.
    pub record: Option<String>,
}
