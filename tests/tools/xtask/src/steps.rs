//! Runs a list of steps, and prints their results and times. A failed step does not stop the next, so
//! one run reports every failure.

use std::time::Instant;

use anyhow::{Result, bail};

use crate::{
    needs,
    report::{StepReport, Tally},
    suites,
    workspace::Workspace,
};

/// A step: its name for `--only`, its title, and the function that runs it.
pub(crate) type Step = (&'static str, &'static str, fn(&Workspace) -> Result<Tally>);

/// Passes the steps named in `only`, or all, to `run_step`.
///
/// # Errors
///
/// When `only` names an unknown step. Failed steps go in the report instead.
pub(crate) fn run(
    workspace: &Workspace,
    steps: &[Step],
    only: &[String],
    mut run_step: impl FnMut(Step) -> Result<Tally>,
) -> Result<StepReport> {
    let mut names: Vec<_> = steps.iter().map(|(name, ..)| *name).collect();
    if let Some(unknown) = only.iter().find(|name| !names.contains(&name.as_str())) {
        bail!("unknown step `{unknown}`; choose from {}", names.join(", "));
    }
    names.retain(|name| only.is_empty() || only.iter().any(|wanted| wanted == name));
    let whole = Instant::now();
    needs::install(workspace, |step| names.contains(&step));
    let mut report = StepReport::default();
    for step @ (name, title, _) in steps.iter().filter(|(name, ..)| names.contains(name)) {
        println!("\n==> {name}: {title}");
        let begin = Instant::now();
        let tally = run_step(*step).unwrap_or_else(|error| {
            println!("    {error:#}");
            Tally::FAIL
        });
        let tally = suites::fail_on_skips(tally, suites::is_ci());
        report.note(name, tally, begin.elapsed());
        println!("    {name} took {:.1} s", begin.elapsed().as_secs_f64());
    }
    report.set_whole(whole.elapsed());
    println!("\n{}{report}", suites::panics());
    Ok(report)
}
