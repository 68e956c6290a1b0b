//! How tables show the names that log-ins give: short for people, and whole for programs.

use std::io::{self, IsTerminal as _};

use clap::Args;
use conclave_shared::api::login::readable_name;

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct NameFlags {
    /// Show the whole names of those who have logged in, as a pipe and --json always do.
    #[arg(long)]
    whole_names: bool,
}

impl NameFlags {
    /// Returns the cell for a token's name, or for a client label that begins with one.
    pub(crate) fn cell(self, label: Option<&str>) -> String {
        match label {
            None => "-".to_owned(),
            Some(label) if self.whole_names || !io::stdout().is_terminal() => label.to_owned(),
            Some(label) => shortened(label),
        }
    }
}

/// The ellipsis keeps a person whose address begins with `deploy@` apart from the token `deploy`.
fn shortened(label: &str) -> String {
    let (name, rest) = label.split_at(label.find('/').unwrap_or(label.len()));
    match readable_name(name) {
        hint if hint != name => format!("{hint}…{rest}"),
        _ => label.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_verified_name_of_a_login_is_shortened() {
        assert_eq!(shortened("ada--abcdefgh234567ab"), "ada…");
        assert_eq!(shortened("ada--abcdefgh234567ab/a@b/c"), "ada…/a@b/c");
        for label in ["ada", "ada/a@b", "shop/ada--abcdefgh234567ab", ""] {
            assert_eq!(shortened(label), label);
        }
    }
}
