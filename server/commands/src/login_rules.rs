//! `conclave login rules`: checks a `-login` file offline, and shows what it grants.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::rough_duration;
use conclave_security::login::{Entitlement, LoginFile, ProviderClaims};
use conclave_security::security::read_text;
use conclave_shared::api::login::LoginRule;

use super::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub(crate) struct LoginRulesArgs {
    /// The file that a node would get with -login.
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// Show what a caller with these claims would get. The file is a JSON object with iss and sub.
    #[arg(long, value_name = "FILE")]
    claims: Option<PathBuf>,
}

/// Returns the rules, or the grant for the claims. Calls nobody, and blocks.
pub(crate) fn report(args: &LoginRulesArgs) -> Result<String, ToolError> {
    let file = LoginFile::read(&args.file).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => {
            let text = format!("a node would refuse `{}`: {error}", args.file.display());
            ToolError::new(Status::Data, text)
        }
        _ => ToolError::reading(&args.file, &error),
    })?;
    let Some(path) = &args.claims else {
        let mut lines = Vec::from_iter(file.rules().iter().map(rule_line));
        lines.push(format!(
            "The file is valid, with the fingerprint {}.",
            file.fingerprint
        ));
        return Ok(lines.join("\n"));
    };
    let claims = read_claims(path).map_err(|error| ToolError::reading(path, &error))?;
    let entitlement = file.try_claims(&claims);
    let entitlement = entitlement.map_err(|text| ToolError::new(Status::No, text))?;
    Ok(grant_lines(&entitlement))
}

fn read_claims(path: &Path) -> io::Result<ProviderClaims> {
    // The parser's error could quote a token that was given by mistake.
    let text = "the file must be a JSON object, such as {\"iss\": \"…\", \"sub\": \"…\"}";
    serde_json::from_str(&read_text(path)?)
        .map_err(|_quoting| io::Error::new(io::ErrorKind::InvalidData, text))
}

fn rule_line(rule: &LoginRule) -> String {
    let when = rule
        .when
        .iter()
        .map(|(claim, it)| format!("{claim} = {it:?}"));
    let (when, allow) = (Vec::from_iter(when).join(" and "), rule.allow.join(" "));
    let (name, provider) = (&rule.name, &rule.provider);
    escape_controls(&format!("{name}: {allow} for {provider}, when {when}"))
}

fn grant_lines(entitlement: &Entitlement) -> String {
    let allow = Vec::from_iter(entitlement.allow.iter().map(ToString::to_string));
    format!(
        "name: {}\nrules: {}\npermissions: {}\nlifetime: {}",
        entitlement.name,
        entitlement.rules.join(" "),
        escape_controls(&allow.join(" ")),
        rough_duration(clock::millis(entitlement.ttl)),
    )
}
