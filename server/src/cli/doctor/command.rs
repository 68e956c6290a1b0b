//! Names the command that examines a running node with its own settings.
//!
//! The command is only printed: another user's process must not choose what `doctor` reads.

use std::net::SocketAddr;
use std::path::Path;

use conclave_base::platform::ProcessStart;
use conclave_base::util::shell::{quoted, quoted_path};

use crate::config::HostPort;

/// The configuration file of the service in the Debian package.
const SERVICE_FILE: &str = "/etc/conclave/conclave.toml";

/// Returns how to examine the node that listens at `address`, or has locked `directory`.
pub(super) async fn advice(address: &HostPort, directory: Option<&Path>) -> String {
    let lock = directory.and_then(|it| it.join("LOCK").canonicalize().ok());
    let command = match lock {
        Some(lock) => ProcessStart::of_holder(&[lock]).as_ref().map(command_for),
        None => of_listener(address).await,
    };
    match command {
        Some(command) => {
            format!("run `{command}`, with the node's CONCLAVE_ variables if it has any")
        }
        None => general_advice(),
    }
}

/// Returns how to examine a node whose process is not visible.
pub(super) fn general_advice() -> String {
    const HOW: &str = "on the node's machine, as its user or root";
    if Path::new(SERVICE_FILE).exists() {
        return format!("run `conclave doctor -c {SERVICE_FILE}` {HOW}");
    }
    format!("run conclave doctor {HOW}, with the node's -c FILE, or its flags and directory")
}

/// Returns the command for the node on this machine that listens at `address`.
pub(super) async fn of_listener(address: &HostPort) -> Option<String> {
    let wanted = address.resolve().await.ok()?;
    let own = conclave_base::platform::network_addresses();
    let covers = |bound: SocketAddr, wanted: &SocketAddr| {
        let is_here = wanted.ip().is_loopback() || own.contains(&wanted.ip());
        let is_anywhere = bound.ip().is_unspecified() && is_here;
        bound.port() == wanted.port() && (bound.ip() == wanted.ip() || is_anywhere)
    };
    let start = ProcessStart::of_listener(|bound| wanted.iter().any(|it| covers(bound, it)))?;
    Some(command_for(&start))
}

fn command_for(start: &ProcessStart) -> String {
    let mut command = "conclave doctor".to_owned();
    for word in &start.arguments {
        // A shell's `<(…)` gives a path that only the node's process could open.
        let word = if word.starts_with(b"/dev/fd/") {
            b"FILE"
        } else {
            word.as_slice()
        };
        command = format!("{command} {}", quoted(word));
    }
    // The node's paths may be relative.
    let folder = &start.working_directory;
    if std::env::current_dir().is_ok_and(|here| here == *folder) {
        return command;
    }
    format!("cd {} && {command}", quoted_path(folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_pipe_becomes_a_placeholder() {
        let start = ProcessStart {
            arguments: ["-inmem", "-secret", "/dev/fd/63"].map(Vec::from).into(),
            working_directory: std::env::current_dir().unwrap(),
        };
        assert_eq!(command_for(&start), "conclave doctor -inmem -secret FILE");
    }
}
