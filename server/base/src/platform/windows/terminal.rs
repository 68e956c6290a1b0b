//! The console.

use std::io::{self, IsTerminal as _};
use std::sync::mpsc::{Receiver, sync_channel};

use console::Term;

pub fn enable_colors() {
    for output in [Term::stdout(), Term::stderr()] {
        // This check switches the console's mode.
        output.features().colors_supported();
    }
}

#[must_use]
pub fn has_terminal() -> bool {
    io::stdin().is_terminal()
}

pub const fn wait_for_input() {}

#[derive(Debug)]
pub struct Keyboard(Receiver<char>);

impl Default for Keyboard {
    fn default() -> Self {
        let (sender, keys) = sync_channel(1);
        std::thread::spawn(move || {
            while Term::stdout()
                .read_char()
                .is_ok_and(|key| sender.send(key).is_ok())
            {}
        });
        Self(keys)
    }
}

impl Keyboard {
    pub fn pressed(&mut self) -> Option<char> {
        self.0.try_recv().ok()
    }
}
