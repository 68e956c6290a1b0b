//! The controlling terminal.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};

const FOREGROUND_INTERVAL: Duration = Duration::from_millis(50);

/// Makes the terminal obey ANSI codes.
pub const fn enable_colors() {}

/// Returns whether this process has a controlling terminal.
#[must_use]
pub fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

/// Returns whether this process's group is the one that the terminal reads for and signals.
#[must_use]
pub fn is_in_foreground() -> bool {
    let foreground = File::open("/dev/tty").map(rustix::termios::tcgetpgrp);
    matches!(foreground, Ok(Ok(group)) if group == process::getpgrp())
}

/// Waits until standard input may be read. Reading the terminal from the background would stop this
/// process.
pub fn wait_for_input() {
    let input = io::stdin();
    while input.is_terminal() && has_terminal() {
        if poll(&mut [PollFd::new(&input, PollFlags::IN)], None).is_ok() && is_in_foreground() {
            return;
        }
        std::thread::sleep(FOREGROUND_INTERVAL);
    }
}

/// Reads single keys from standard input, which must be a terminal. Dropping it restores the terminal.
#[derive(Debug, Default)]
pub struct Keyboard {
    original: Option<Termios>,
}

impl Keyboard {
    /// Returns the next key that was pressed, without waiting. Enter is `\n`.
    pub fn pressed(&mut self) -> Option<char> {
        let input = io::stdin();
        let mut modes = tcgetattr(&input).ok().filter(|_| !is_in_background())?;
        // The shell resets the modes after Ctrl-Z.
        if self.original.is_none() || modes.local_modes.contains(LocalModes::ICANON) {
            self.original.get_or_insert_with(|| modes.clone());
            modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
            modes.special_codes[SpecialCodeIndex::VMIN] = 1;
            tcsetattr(&input, OptionalActions::Now, &modes).ok()?;
        }
        let mut byte = [0];
        let is_pressed = rustix::io::ioctl_fionread(&input).ok()? > 0
            && rustix::io::read(&input, &mut byte).ok()? == 1;
        is_pressed.then_some(byte[0].into())
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        if let Some(modes) = self.original.take().filter(|_| !is_in_background()) {
            let (Ok(()) | Err(_)) = tcsetattr(io::stdin(), OptionalActions::Now, &modes);
        }
    }
}

fn is_in_background() -> bool {
    rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != process::getpgrp())
}
