//! State of the page's connection to its node.

/// State of the tab's event stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStatus {
    Live,
    /// The stream is not open. Holds the number of failed connection attempts.
    Reconnecting(u32),
    /// The tab is hidden and has closed its stream.
    Paused,
    /// The browser has no network, or the stream has been down for `OFFLINE_AFTER_MS`.
    Offline,
}

impl StreamStatus {
    /// Returns the value of `body[data-stream]`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Reconnecting(_) => "reconnecting",
            Self::Paused => "paused",
            Self::Offline => "offline",
        }
    }
}
