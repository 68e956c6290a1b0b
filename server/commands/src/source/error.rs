//! Why a source is refused.

use std::num::NonZeroUsize;

/// Each variant holds the message for the user.
#[derive(Debug)]
pub(super) enum SourceError {
    /// The same source may be accepted with more memory.
    NoMemory(String),
    /// An export or a flag is wrong, so the advice to store the file whole would not help.
    WithoutAdvice(String),
    Other(String),
}

impl SourceError {
    pub(super) fn second_document(format: &str, line: usize) -> Self {
        let reason =
            format!("a second {format} document starts here; choose one with --document N");
        Self::Other(reason).at_line(line)
    }

    pub(super) fn no_document(number: NonZeroUsize, documents: usize) -> Self {
        Self::WithoutAdvice(format!(
            "there is no document {number}: the file has {documents}"
        ))
    }

    pub(super) fn map_message(mut self, change: impl FnOnce(&str) -> String) -> Self {
        let (Self::NoMemory(message) | Self::WithoutAdvice(message) | Self::Other(message)) =
            &mut self;
        *message = change(message);
        self
    }

    pub(super) fn at_line(self, line: usize) -> Self {
        self.map_message(|message| super::at_line(line, message))
    }

    pub(super) fn into_message(self) -> String {
        let (Self::NoMemory(message) | Self::WithoutAdvice(message) | Self::Other(message)) = self;
        message
    }
}

impl From<String> for SourceError {
    fn from(message: String) -> Self {
        Self::Other(message)
    }
}
