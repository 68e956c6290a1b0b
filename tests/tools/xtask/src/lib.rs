//! Development tasks: all tests, the dashboard, the site, packages, cross builds and fuzzing. The public items
//! are for `tests/tools/measure`.
//!
//! This crate compiles before everything else, so it depends only on `anyhow` and `clap`.

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool"
)]

mod ahead;
mod browser;
mod cli;
mod clients;
mod containers;
mod cross;
mod dashboard;
pub mod debian;
mod docs;
mod fuzz;
pub mod gates;
mod lints;
mod long;
pub mod needs;
mod package;
pub mod process;
mod report;
mod scripts;
mod stamp;
mod steps;
pub mod suites;
mod tools;
mod windows;
pub mod workspace;

pub use cli::main;
