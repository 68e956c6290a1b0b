//! The date, commit and hardware shown in a report.

use std::{env, fs, thread};
use xtask::{process::output_of, workspace::Workspace};

/// Generated reports, which do not count as changes to the measured source.
const REPORTS: [&str; 2] = ["docs/reliability.md", "tests/tools/measure/results"];

/// Returns the date, commit and hardware as a Markdown list.
pub(crate) fn describe(workspace: &Workspace) -> String {
    format!(
        "- date: {}\n- commit: {}\n- {}\n",
        date(workspace),
        commit(workspace),
        parts(workspace).join("\n- ")
    )
}

/// Returns the current UTC date and time, to the minute.
fn date(workspace: &Workspace) -> String {
    ask(workspace, "date", &["-u", "+%Y-%m-%d %H:%M UTC"])
}

/// Returns the commit, noting any uncommitted changes outside the reports.
fn commit(workspace: &Workspace) -> String {
    let commit = ask(workspace, "git", &["rev-parse", "--short=12", "HEAD"]);
    let reports = REPORTS.map(|name| format!(":(exclude){name}"));
    let mut status = vec!["status", "--porcelain", "--", "."];
    status.extend(reports.iter().map(String::as_str));
    let changed = match ask(workspace, "git", &status).is_empty() {
        true => "",
        false => ", with changes that are not committed",
    };
    format!("{commit}{changed}")
}

fn parts(workspace: &Workspace) -> [String; 4] {
    let folder = env::temp_dir();
    let folder = folder.to_string_lossy();
    let cores = thread::available_parallelism().map_or(0, usize::from);
    let file_system = ask(workspace, "findmnt", &["-fno", "FSTYPE", "-T", &folder]);
    [
        format!(
            "processor: {}, {cores} cores",
            field("/proc/cpuinfo", "model name")
        ),
        format!("memory: {} MiB", memory_mib()),
        format!("kernel: {}", ask(workspace, "uname", &["-sr"])),
        format!("file system of the nodes: {file_system}"),
    ]
}

/// Returns a program's output, or `?`.
fn ask(workspace: &Workspace, program: &str, arguments: &[&str]) -> String {
    let mut command = workspace.command(program);
    command.args(arguments);
    output_of(command).unwrap_or_else(|| "?".to_owned())
}

fn memory_mib() -> u64 {
    let kib = field("/proc/meminfo", "MemTotal");
    let kib = kib.trim_end_matches(" kB").parse::<u64>();
    kib.unwrap_or(0) / 1_024
}

/// Returns the value of a named field in a `/proc` file.
fn field(path: &str, name: &str) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let value = line.and_then(|line| line.split_once(':'));
    value.map_or_else(|| "?".to_owned(), |(_, value)| value.trim().to_owned())
}
