//! The one state of a log that does not follow its newest row.

use super::log::ChangeLog;

/// The log is paused: by its button, by scrolling up, or by opening a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPause {
    /// The id of the newest row when the pause began.
    since: u64,
    /// The id of the last row that is listed. No row up to it is dropped.
    pub last: u64,
    /// Scrolling neither ends such a pause nor lists more rows.
    is_by_button: bool,
}

impl LogPause {
    /// Pauses at the newest row.
    #[must_use]
    pub const fn begin(log: &ChangeLog, is_by_button: bool) -> Self {
        Self {
            since: log.newest(),
            last: log.newest(),
            is_by_button,
        }
    }

    /// Returns true if scrolling down leads on to the newest row. After dropped rows it does not,
    /// because the reader would skip them unawares.
    #[must_use]
    pub const fn leads_to_newest(self, log: &ChangeLog) -> bool {
        !self.is_by_button && !log.has_hole()
    }

    /// Lists the rows that have arrived meanwhile, for a reader who nears the last one.
    #[must_use]
    pub const fn extended(mut self, log: &ChangeLog) -> Self {
        if self.leads_to_newest(log) {
            self.last = log.newest();
        }
        self
    }

    /// Returns the number of rows that have arrived since the pause began.
    #[must_use]
    pub const fn new_rows(self, log: &ChangeLog) -> u64 {
        log.newest().saturating_sub(self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::events::row::tests::put;

    #[test]
    fn scrolling_lists_newer_rows_unless_the_button_paused_or_rows_were_dropped() {
        let mut log = ChangeLog::new(10);
        log.append(vec![put(1, "a")], 0);
        let [scrolled, pressed] = [false, true].map(|it| LogPause::begin(&log, it));
        log.append(vec![put(2, "a"), put(3, "a")], 0);
        assert_eq!(pressed.extended(&log), pressed);
        let further = scrolled.extended(&log);
        assert_eq!((further.last, further.new_rows(&log)), (log.newest(), 2));

        log.hold(Some(further.last));
        log.append((4..=100).map(|it| put(it, "a")).collect(), 0);
        assert_eq!(further.extended(&log), further);
        assert_eq!(further.new_rows(&log), 99);
    }
}
