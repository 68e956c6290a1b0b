//! Lints scripts with `ShellCheck`, Ruff and Biome, and checks their types with mypy and
//! TypeScript. A tool is installed with its first script.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};

use crate::{
    browser, needs,
    process::{output_of, run},
    report::Tally,
    tools,
    workspace::Workspace,
};

const RUFF: &str = "ruff==0.17.8";
pub(crate) const MYPY: &str = "mypy==1.18.2";
const BIOME: &str = "2.6.11";
/// The first is older than the type checker. The others import generated clients, and
/// `tests/scripts/openapi/clients` runs them.
const UNTYPED: [&str; 3] = [
    "tests/etcd-clients/kubernetes_scale.py",
    "tests/scripts/openapi/use_client.mts",
    "tests/scripts/openapi/use_client.py",
];
const UNLINTED: &str = include_str!("../unlinted-scripts.txt");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ScriptLanguage {
    Shell,
    Python,
    JavaScript,
}

impl ScriptLanguage {
    /// Recognises a script by its extension, or else by its `#!` line.
    fn of(file: &Path, first_line: impl FnOnce() -> Option<String>) -> Option<Self> {
        let kind = match file.extension() {
            Some(extension) => extension.to_str()?.to_owned(),
            None => {
                let line = first_line()?;
                let mut words = line.strip_prefix("#!")?.split(['/', ' ']);
                words.rfind(|word| !word.starts_with('-'))?.to_owned()
            }
        };
        match kind.as_str() {
            "sh" | "bash" => Some(Self::Shell),
            "py" | "python" | "python3" => Some(Self::Python),
            "js" | "mjs" | "cjs" | "ts" | "mts" | "cts" | "node" => Some(Self::JavaScript),
            _ => None,
        }
    }

    const fn need(self) -> &'static str {
        match self {
            Self::Shell => "shellcheck",
            Self::Python => needs::VENV,
            Self::JavaScript => "npm",
        }
    }

    fn linter(self, workspace: &Workspace) -> Result<Command> {
        let (program, arguments): (_, &[&str]) = match self {
            Self::Shell => ("shellcheck".into(), &["--external-sources"]),
            Self::Python => (
                tools::ensure_python(workspace, RUFF)?.join("ruff"),
                &["check", "--no-cache"],
            ),
            Self::JavaScript => (
                tools::ensure_npm(workspace, "@biomejs/biome", BIOME, "biome")?,
                &["lint", "--error-on-warnings"],
            ),
        };
        let mut linter = workspace.command(program);
        linter.args(arguments);
        Ok(linter)
    }

    fn type_checker(self, workspace: &Workspace) -> Result<Option<Command>> {
        Ok(match self {
            Self::Shell => None,
            Self::Python => {
                let mut mypy =
                    workspace.command(tools::ensure_python(workspace, MYPY)?.join("mypy"));
                mypy.args(["--ignore-missing-imports", "--cache-dir=/dev/null"]);
                Some(mypy)
            }
            Self::JavaScript => Some(browser::type_checker(workspace)?),
        })
    }
}

/// Lints every script that `unlinted-scripts.txt` does not list.
///
/// # Errors
///
/// When a linter cannot be installed or finds a fault.
pub(crate) fn lint(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["git"], || {
        let mut git = workspace.command("git");
        git.args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ]);
        let files = output_of(git).context("git cannot list the files")?;
        let files = files.split('\0').filter(|file| {
            workspace.root().join(file).is_file() && UNLINTED.lines().all(|old| old != *file)
        });
        let scripts: Vec<_> = files
            .map(|file| {
                let text = || fs::read_to_string(workspace.root().join(file)).ok();
                let first_line = || Some(text()?.lines().next()?.to_owned());
                (file, ScriptLanguage::of(Path::new(file), first_line))
            })
            .collect();
        let mut tally = Tally::default();
        for language in [
            ScriptLanguage::Shell,
            ScriptLanguage::Python,
            ScriptLanguage::JavaScript,
        ] {
            let own = scripts.iter().filter(|(_, its)| *its == Some(language));
            let own: Vec<_> = own.map(|(file, _)| file).collect();
            if !own.is_empty() {
                tally.add(needs::with(&[language.need()], || {
                    let mut linter = language.linter(workspace)?;
                    linter.args(&own);
                    run(linter)?;
                    if let Some(mut checker) = language.type_checker(workspace)? {
                        checker.args(own.iter().filter(|file| !UNTYPED.contains(file)));
                        run(checker)?;
                    }
                    Ok(Tally::PASS)
                })?);
            }
        }
        Ok(tally)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exempt_script_exists() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        for file in UNLINTED.lines().filter(|line| !line.starts_with('#')) {
            assert!(root.join(file).is_file(), "{file}");
        }
    }

    #[test]
    fn scripts_are_recognised_by_extension_or_first_line() {
        for (file, line, wanted) in [
            ("a.test.mjs", "", Some(ScriptLanguage::JavaScript)),
            ("a.mts", "", Some(ScriptLanguage::JavaScript)),
            ("run", "#!/usr/bin/env bash", Some(ScriptLanguage::Shell)),
            ("postinst", "#!/bin/sh -e", Some(ScriptLanguage::Shell)),
            ("tool", "#!/usr/bin/python3", Some(ScriptLanguage::Python)),
            ("main.rs", "#![no_main]", None),
            ("STAMP", "0123", None),
        ] {
            let found = ScriptLanguage::of(Path::new(file), || Some(line.to_owned()));
            assert_eq!(found, wanted, "{file}");
        }
    }
}
