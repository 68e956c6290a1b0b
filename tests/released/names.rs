//! Names that people write into scripts and files: flags, variables, settings and error codes.

use std::fs;
use std::path::Path;
use std::process::Command;

use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::tools::DONE_WITHIN;
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::recording::{self, RecordedFacts};

const COMMANDS: &[&str] = &[
    "",
    "config",
    "doctor",
    "backup",
    "restore",
    "recover",
    "reset",
    "secret create",
    "secret certificate",
    "token create",
    "token show",
    "token revoke",
    "token set",
    "token list",
    "token delete",
    "token reissue",
    "login",
    "login rules",
    "logout",
    "whoami",
    "incr",
    "usage",
    "quota",
    "erase-history",
    "get",
    "put",
    "del",
    "ls",
    "history",
    "undo",
    "txn",
    "watch",
    "lock",
    "locks",
    "unlock",
    "hold",
    "leases",
    "export",
    "import",
    "apply",
    "diff",
    "rollback",
    "cp",
    "mv",
    "mirror",
    "env",
    "status",
    "members",
    "format",
    "ready",
    "demo",
    "completion",
];
/// Source file that defines the error codes, relative to the repository root.
const ERRORS: &str = "shared/src/api/error.rs";

/// Each setting with a non-default value, in configuration file syntax.
const SETTINGS: [(&str, &str); 45] = [
    ("id", r#""n1""#),
    ("haddr", r#""h:1""#),
    ("raddr", r#""r:2""#),
    ("hlisten", r#""0.0.0.0:3""#),
    ("rlisten", r#""0.0.0.0:4""#),
    ("etcd-addr", r#""e:7""#),
    ("etcd-listen", r#""0.0.0.0:8""#),
    ("tls-cert", r#""cert.pem""#),
    ("tls-key", r#""key.pem""#),
    ("memory-limit", "1000000000"),
    ("join", r#"["a:5", "b:6"]"#),
    ("cluster", r#"["a:5", "b:6"]"#),
    ("discover", r#""mdns""#),
    ("expect", "5"),
    ("join-timeout", r#""5s""#),
    ("non-voter", "true"),
    ("inmem", "true"),
    ("secure", "true"),
    ("secret", r#""cluster.secret""#),
    ("securing", "true"),
    ("insecure", "true"),
    ("etcd-client-ca", r#""ca.pem""#),
    ("etcd-client-allow", r#"["a=admin", "b=read:"]"#),
    ("ownerless-lease-users", r#"["a", "b"]"#),
    ("login", r#""login.toml""#),
    ("keep-format", "true"),
    ("backup-dir", r#""backups""#),
    ("backup-url", r#""s3://bucket/prefix/""#),
    ("backup-every", r#""2h""#),
    ("backup-keep", "3"),
    ("hosts", r#"["a.example", "b.example"]"#),
    ("round-trip", r#""100ms""#),
    ("env", r#""test""#),
    ("snapshot-log-bytes", "1000000"),
    ("snapshot-log-keep", "100"),
    ("disk-reserve-bytes", "1000"),
    ("history-revisions", "7"),
    ("history-bytes", "8"),
    ("history-age", r#""2h""#),
    ("remove-dead-after", r#""24h""#),
    ("leave-on-stop", "true"),
    ("read-only", "true"),
    ("log", r#""debug""#),
    ("log-format", r#""json""#),
    ("data-dir", r#""elsewhere""#),
];

/// Valid and invalid combinations of the environment variables kept for compatibility with consens.
const OF_CONSENS: [&[(&str, &str)]; 5] = [
    &[("PORT", "3000")],
    &[("PORT", "none")],
    &[("JOIN", "maybe")],
    &[("JOIN", "true")],
    &[("JOIN", "true"), ("CLUSTER", "http://a:1,http://b:2")],
];

/// Collects all flags, variables, settings and error codes.
pub(crate) async fn facts() -> RecordedFacts {
    let folder = TempDir::new().expect("a temporary folder");
    let folder = folder.path();
    let mut facts = RecordedFacts::new();
    let mut variables = Map::new();
    for command in COMMANDS {
        let words: Vec<_> = match command.split_once(' ') {
            Some((command, action)) => vec![command, action, "--help"],
            None => ["help"]
                .into_iter()
                .chain(command.split_whitespace())
                .collect(),
        };
        let help = run_in(folder, &words, &[], DONE_WITHIN).await.stdout;
        facts.insert(
            format!("conclave {command}").trim().to_owned(),
            flags(&help).into(),
        );
        variables.extend(variables_in(&help));
    }
    facts.insert("variables".to_owned(), variables.into());
    facts.insert("settings".to_owned(), settings(folder).await);
    for variables in OF_CONSENS {
        let exit = run_in(folder, &["config"], variables, DONE_WITHIN).await;
        let set = variables
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let set: Vec<_> = set.collect();
        let effect = json!({"haddr": effect(&exit, "haddr"), "raddr": effect(&exit, "raddr")});
        facts.insert(format!("{} conclave config", set.join(" ")), effect);
    }
    facts.insert("YzmaDB's file".to_owned(), yzma_file(folder).await);
    facts.insert("error codes".to_owned(), error_codes());
    facts
}

/// Returns the flags in a help text, with their arguments.
fn flags(help: &str) -> Map<String, Value> {
    // Lines with more indentation are descriptions.
    let is_flag = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
    let mut flags = Map::new();
    for line in help.lines().filter(is_flag) {
        // A description may follow on the same line.
        let line = line.trim_start().split("  ").next().unwrap_or(line);
        let takes = match (line.contains("[="), line.contains('<')) {
            (true, _) => "may take a value",
            (false, true) => "takes a value",
            (false, false) => "takes no value",
        };
        let words = line
            .split([' ', ',', '['])
            .filter(|word| word.starts_with('-'));
        flags.extend(words.map(|word| (word.to_owned(), takes.into())));
    }
    flags
}

fn variables_in(help: &str) -> impl Iterator<Item = (String, Value)> {
    let named = help.split("[env: ").skip(1);
    let names = named.filter_map(|rest| rest.split(['=', ']']).next());
    names.map(|name| (name.to_owned(), Value::Null))
}

/// Passes each setting by file, variable and flag, and returns the values that `conclave config`
/// reports.
async fn settings(folder: &Path) -> Value {
    let mut facts = Map::new();
    for (key, value) in SETTINGS {
        let text = value.replace(['[', ']', '"', ' '], "");
        fs::write(folder.join("n.toml"), format!("{key} = {value}\n")).expect("a file");
        let variable = format!("CONCLAVE_{}", key.replace('-', "_").to_uppercase());
        // `-leave-on-stop` is the only flag here that takes no value.
        let flag = match key {
            "leave-on-stop" => format!("-{key}"),
            _ => format!("-{key}={text}"),
        };
        let needed = needed_by(key);
        let file = run_in(folder, &["config", "-c", "n.toml"], needed, DONE_WITHIN).await;
        let variable = [needed, &[(variable.as_str(), text.as_str())]].concat();
        let variable = run_in(folder, &["config"], &variable, DONE_WITHIN).await;
        let flag = run_in(folder, &["config", &flag], needed, DONE_WITHIN).await;
        let effect = json!({
            "file": effect(&file, key),
            "variable": effect(&variable, key),
            "flag": effect(&flag, key),
        });
        facts.insert(key.to_owned(), effect);
    }
    let all = run_in(folder, &["config"], &[], DONE_WITHIN).await;
    if recording::target().is_some() {
        assert_complete(&all.stdout);
    }
    facts.into()
}

/// Returns the variables without which a setting is refused.
fn needed_by(key: &str) -> &'static [(&'static str, &'static str)] {
    match key {
        "non-voter" => &[("CONCLAVE_JOIN", "a:5")],
        "etcd-listen" => &[("CONCLAVE_ETCD_ADDR", "e:7")],
        "etcd-client-ca" | "ownerless-lease-users" | "login" => &[("CONCLAVE_SECURE", "true")],
        "etcd-client-allow" => &[
            ("CONCLAVE_SECURE", "true"),
            ("CONCLAVE_ETCD_CLIENT_CA", "ca.pem"),
        ],
        "backup-every" | "backup-keep" => &[("CONCLAVE_BACKUP_DIR", "backups")],
        "tls-cert" => &[("CONCLAVE_SECURE", "true"), ("CONCLAVE_TLS_KEY", "key.pem")],
        "tls-key" => &[
            ("CONCLAVE_SECURE", "true"),
            ("CONCLAVE_TLS_CERT", "cert.pem"),
        ],
        _ => &[],
    }
}

/// Returns the settings that a configuration file in `YzmaDB`'s format results in.
async fn yzma_file(folder: &Path) -> Value {
    let file = r#"{"API": {"Bind": "10.0.0.1:80"}, "Peering": {"AdvertiseAddress": "10.0.0.1", "AdvertisePort": 81}}"#;
    fs::write(folder.join("yzma.json"), file).expect("a file");
    let exit = run_in(folder, &["config", "-c", "yzma.json"], &[], DONE_WITHIN).await;
    json!({"haddr": effect(&exit, "haddr"), "raddr": effect(&exit, "raddr")})
}

/// Checks that `SETTINGS` covers every setting that `conclave config` prints.
fn assert_complete(printed: &str) {
    let lines = printed.lines().map(|line| line.trim_start_matches("# "));
    let keys = lines.filter_map(|line| line.split_once(" =").map(|(key, _)| key));
    let keys = keys.filter(|key| !key.contains(' '));
    let missing: Vec<_> = keys
        .filter(|key| !SETTINGS.iter().any(|(known, _)| known == key))
        .collect();
    assert!(missing.is_empty(), "no value for {missing:?} in names.rs");
}

/// Returns the effective value that the program prints, or its error.
fn effect(exit: &Exit, key: &str) -> Value {
    let start = format!("{key} = ");
    let values = exit
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix(&start));
    let mut values = values.map(|value| value.split("  # ").next().unwrap_or(value));
    match (exit.status.code(), values.next()) {
        (Some(0), Some(value)) => value.into(),
        (code, _) => format!("refused with {code:?}").into(),
    }
}

/// Returns each error code with its status. No command prints them, so they are read from the
/// source. Recording uses the source of the recorded commit.
fn error_codes() -> Value {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    let root = root.expect("the repository");
    let text = match recording::target() {
        None => fs::read_to_string(root.join(ERRORS)).expect(ERRORS),
        Some((_, commit)) => {
            let git = Command::new("git")
                .current_dir(root)
                .args(["grep", "-h", "", &commit, "--", ERRORS])
                .output();
            let git = git.expect("git");
            assert!(git.status.success(), "git grep {ERRORS}: {git:?}");
            String::from_utf8(git.stdout).expect("a text")
        }
    };
    let codes = read_error_codes(&text);
    assert!(codes.len() > 20, "cannot parse {ERRORS}: {codes:?}");
    codes.into()
}

/// Reads lines such as `KeyNotFound = "key_not_found", 404, …;`.
fn read_error_codes(text: &str) -> Map<String, Value> {
    let lines = text.lines().filter_map(|line| {
        let (_, rest) = line.trim().split_once(" = \"")?;
        let (code, status) = rest.strip_suffix(';')?.split_once("\", ")?;
        Some((
            code.to_owned(),
            status.split(',').next()?.parse::<u16>().ok()?.into(),
        ))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_help_text_gives_flags_and_variables() {
        let help = "Usage: conclave [FLAGS]\n\nOptions:\n  -c, --config <FILE>\n          Read it, --not this\n\
            \n          [env: CONCLAVE_CONFIG=]\n\n      --inmem[=<BOOL>]\n          [env: CONCLAVE_INMEM]\n\
            \n  -h, --help\n          Print help\n";
        let wanted = json!({
            "-c": "takes a value",
            "--config": "takes a value",
            "--inmem": "may take a value",
            "-h": "takes no value",
            "--help": "takes no value",
        });
        assert_eq!(Value::from(flags(help)), wanted);
        let names: Vec<_> = variables_in(help).map(|(name, _)| name).collect();
        assert_eq!(names, ["CONCLAVE_CONFIG", "CONCLAVE_INMEM"]);
    }

    #[test]
    fn the_table_of_error_codes_is_read() {
        let text =
            "/// = \"no\", 1\n    KeyNotFound = \"key_not_found\", 404;\n    let a = \"b\";\n";
        assert_eq!(
            Value::from(read_error_codes(text)),
            json!({"key_not_found": 404})
        );
    }
}
