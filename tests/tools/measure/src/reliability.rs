//! Runs the campaigns of `docs/reliability.md` against the release build, one at a time. Each test
//! asserts its own amount of work, and prints its figures.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use xtask::{
    gates::select_simulation,
    needs,
    process::{ExitKind, run, run_within},
    suites::TIER,
    workspace::Workspace,
};

use crate::machine;

const CAMPAIGNS: &str = include_str!("../campaigns.txt");

#[derive(Debug, clap::Args)]
#[command(after_help = CAMPAIGNS)]
pub(crate) struct RunOptions {
    /// Row numbers and names of campaigns [default: all, which takes hours].
    rows: Vec<String>,
}

struct CampaignLine {
    name: &'static str,
    rows: &'static str,
    limit: Duration,
    test: &'static str,
}

/// Returns true if all chosen campaigns pass.
pub(crate) fn measure(workspace: &Workspace, RunOptions { rows }: &RunOptions) -> Result<bool> {
    let all: Option<Vec<_>> = CAMPAIGNS.lines().skip(1).map(CampaignLine::parse).collect();
    let mut chosen = all.context("campaigns.txt is malformed")?;
    for word in rows {
        ensure!(
            chosen.iter().any(|it| it.is_named(word)),
            "unknown row or campaign `{word}`; see --help"
        );
    }
    chosen.retain(|it| rows.is_empty() || rows.iter().any(|word| it.is_named(word)));
    needs::install(workspace, |step| step == "faults");
    run(workspace.cargo(&[
        "build",
        "--release",
        "--locked",
        "--workspace",
        "--bin",
        "conclave",
        "--bin",
        "conclave-bench",
    ]))?;
    println!("{}", machine::describe(workspace));
    let mut all_pass = true;
    for campaign in chosen {
        all_pass &= campaign.run(workspace)?;
    }
    Ok(all_pass)
}

impl CampaignLine {
    fn parse(line: &'static str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            name: words.next()?,
            rows: words.next()?,
            limit: Duration::from_mins(words.next()?.parse().ok()?),
            test: words.next()?,
        })
    }

    fn is_named(&self, word: &str) -> bool {
        self.name == word || self.rows.split(',').any(|it| it == word)
    }

    fn command(&self, workspace: &Workspace) -> Command {
        let (server, mut command) = (
            workspace.release_server(),
            workspace.optimised_cargo(&["test"]),
        );
        match self.name {
            "stalled" => {
                command = workspace.command(server.with_file_name(self.test));
                command.args(["--stalled", "200", "--seconds", "60"])
            }
            "simulation" => {
                select_simulation(workspace, &mut command);
                command.args(["--", "--nocapture", self.test])
            }
            _ => command.args([
                "--locked",
                "--test",
                "faults",
                "--",
                "--nocapture",
                "--include-ignored",
                self.test,
            ]),
        };
        if self.name == "distant" {
            command.env("CONCLAVE_TEST_RTT", "20");
        }
        command.env("CONCLAVE_BIN", server).env(TIER, "full");
        command
    }

    fn run(&self, workspace: &Workspace) -> Result<bool> {
        let (logs, began) = (workspace.target().join("reliability"), Instant::now());
        fs::create_dir_all(&logs).context("a folder for the logs")?;
        let log = logs.join(self.name).with_extension("log");
        let ended = run_within(self.command(workspace), &log, self.limit)?;
        let output =
            String::from_utf8_lossy(&fs::read(&log).context("a campaign's log")?).into_owned();
        let is_figure = |line: &&str| self.name == "stalled" || line.starts_with("measured: ");
        let figures = Vec::from_iter(output.lines().filter(is_figure)).join("\n");
        // A test that is skipped or does not exist prints no figures.
        let has_passed = ended == ExitKind::Well && !figures.is_empty();
        let verdict = if has_passed { "passed" } else { "FAILED" };
        println!(
            "{figures}\n==> {}: {verdict} in {} s\n",
            self.name,
            began.elapsed().as_secs()
        );
        Ok(has_passed)
    }
}
