//! The commands that call a running cluster, such as `conclave get`, and the helpers that they share with
//! the program's tools.
//!
//! It must not know the node or its ports: it reaches a cluster through `conclave_client`, as any program
//! does. `export`, `demo` and `completion` need more, so the program defines them; only the output of
//! `export` is here.
//!
//! Standard output has only the result, and messages go to standard error. Each error has an exit code
//! of `tool::Status`.
//!
//! Read `command.rs` first, which lists the commands, and then `keys.rs`.

mod check;
pub mod child;
mod command;
pub mod connection;
mod counter;
pub mod credentials;
mod data_format;
mod delete;
mod env;
mod erasure;
pub mod export;
mod folders;
mod history;
mod hold;
mod import;
mod job;
mod key_name;
pub mod keys;
mod leases;
pub mod list;
mod lock;
mod locks;
mod login;
mod login_rules;
mod members;
mod mirror;
mod multi;
mod names;
mod notices;
pub mod output_path;
mod quotas;
mod registration;
mod source;
mod status;
pub mod stderr;
pub mod stored_login;
mod supervise;
pub mod terminal;
pub mod token_list;
pub mod tool;
mod watch;
mod watch_state;
mod whoami;
pub mod work_folder;

use std::process::ExitCode;

use crate::stderr::print_stderr;
use crate::tool::{Status, ToolError};

pub use command::ClusterCommand;
pub use job::run_helper;

/// A command's exit code, or its error.
pub type CommandResult = Result<u8, ToolError>;

/// The exit code of a command whose answer is no.
const NO: u8 = Status::No as u8;

pub const EXIT_CODES: &str = "\
Exit codes: 0 done, 1 the answer is no, 64 invalid command line, 65 invalid input, 66 no such file,
69 no node or no leader (nothing was changed), 74 no space, 75 the outcome is unknown, 77 refused,
78 invalid -c file.";

/// Runs a command on this thread, which must be the main thread: see `child`.
pub fn block_on(command: impl Future<Output = CommandResult>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let result = runtime.map_err(ToolError::system).and_then(|runtime| {
        let result = runtime.block_on(command);
        runtime.shutdown_background();
        result
    });
    let code = result.unwrap_or_else(|failure| {
        if failure.status != Status::ReaderGone {
            say(&failure.to_string());
        }
        failure.status as u8
    });
    child::end_if_interrupted(code);
    ExitCode::from(code)
}

fn refuse_on_windows(what: &str) -> Result<(), ToolError> {
    if conclave_base::platform::IS_WINDOWS {
        return Err(ToolError::new(
            Status::Usage,
            format!("{what} is not available on Windows: use WSL"),
        ));
    }
    Ok(())
}

/// Writes a message to standard error.
pub fn say(text: &str) {
    print_stderr(&format!("conclave: {text}"));
}
