//! Runs child processes, printing each command and checking its exit status.

use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Error, Result, bail};

/// Polling interval for a program that runs with a timeout.
const LOOK: Duration = Duration::from_millis(50);

/// Runs a program and waits for it.
///
/// # Errors
///
/// When the program cannot be started or fails.
pub fn run(command: Command) -> Result<()> {
    run_reading(command, |_| ())
}

/// Runs a program, printing each output line and passing it to `reader`.
///
/// # Errors
///
/// When the program cannot be started or fails.
pub fn run_reading(command: Command, mut reader: impl FnMut(&str)) -> Result<()> {
    read_lines(command, |line| {
        println!("{line}");
        reader(line);
    })
}

/// Runs a program and passes each output line to `reader` without printing it.
///
/// # Errors
///
/// When the program cannot be started or fails.
pub(crate) fn read_lines(mut command: Command, mut reader: impl FnMut(&str)) -> Result<()> {
    println!("    $ {}", shown(&command));
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start {}", shown(&command)))?;
    let out = child.stdout.take().context("no output to read")?;
    for line in BufReader::new(out).split(b'\n') {
        let line = line.context("reading a program's output")?;
        reader(&String::from_utf8_lossy(&line));
    }
    let status = child.wait().context("waiting for a program")?;
    if !status.success() {
        bail!("{} failed: {status}", shown(&command));
    }
    Ok(())
}

/// The outcome of a program run with a timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitKind {
    Well,
    Badly,
    /// The program timed out and was killed along with its children.
    Late,
}

/// Runs a program with its output in a file, for at most `limit`.
///
/// # Errors
///
/// When the program cannot be started or waited for, or the file cannot be created.
pub fn run_within(mut command: Command, output: &Path, limit: Duration) -> Result<ExitKind> {
    println!("    $ {} > {}", shown(&command), output.display());
    let file = File::create(output).with_context(|| output.display().to_string())?;
    let copy = file
        .try_clone()
        .context("duplicating the log file handle")?;
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(copy)
        .spawn()
        .with_context(|| format!("cannot start {}", shown(&command)))?;
    let end = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait().context("waiting for a program")? {
            let well = status.success();
            return Ok(if well {
                ExitKind::Well
            } else {
                ExitKind::Badly
            });
        }
        if Instant::now() >= end {
            let mut kill = Command::new("kill");
            kill.args(["-KILL", "--", &format!("-{}", child.id())]);
            kill.status().context("cannot kill a program")?;
            child.wait().context("waiting for a program")?;
            return Ok(ExitKind::Late);
        }
        thread::sleep(LOOK);
    }
}

/// Returns a program's trimmed stdout, or `None` if the program cannot be started or fails.
pub fn output_of(mut command: Command) -> Option<String> {
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()
        .ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Replaces this process with `command`, which then receives signals directly. Returns only on
/// error.
pub(crate) fn become_it(command: &mut Command) -> Error {
    println!("    $ {}", shown(command));
    #[cfg(unix)]
    let error = std::os::unix::process::CommandExt::exec(command);
    #[cfg(not(unix))]
    let error = std::io::Error::from(std::io::ErrorKind::Unsupported);
    Error::new(error).context(format!("cannot start {}", shown(command)))
}

/// Lets everybody run a script.
pub(crate) fn make_executable(script: impl AsRef<Path>) -> Result<()> {
    let mut chmod = Command::new("chmod");
    chmod.arg("755").arg(script.as_ref());
    run(chmod)
}

/// Makes `wrapper` run `command`, with its variables and working directory.
pub(crate) fn wrap(mut wrapper: Command, command: &Command) -> Command {
    wrapper.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapper.env(name, value),
            None => wrapper.env_remove(name),
        };
    }
    if let Some(folder) = command.get_current_dir() {
        wrapper.current_dir(folder);
    }
    wrapper
}

/// Finds a program on PATH.
pub fn which(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    env::split_paths(&path)
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

/// Returns PATH with `folders` prepended.
///
/// # Errors
///
/// When a folder name is not valid in PATH.
pub(crate) fn path_with(folders: &[PathBuf]) -> Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    let all = folders.iter().cloned().chain(env::split_paths(&path));
    env::join_paths(all).context("a directory name is not valid in PATH")
}

pub(crate) fn shown(command: &Command) -> String {
    let mut line = command.get_program().to_string_lossy().into_owned();
    for argument in command.get_args() {
        line.push(' ');
        line.push_str(&argument.to_string_lossy());
    }
    line
}
