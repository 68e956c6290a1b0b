//! Decides when a stream of many watches may read. On a node with many active watches, it begins one
//! round per slot, and waits for a background turn.

use std::time::Instant;

use conclave_base::runtime::{self, BackgroundTurn, clock};

use super::slots::Slots;

/// Watches that a stream reads before it lets other tasks run.
const READS_PER_TURN: usize = 64;

#[derive(Debug, Default)]
pub(super) struct RoundPace {
    /// Kept here, so that a cancelled wait keeps its place.
    turn: Option<BackgroundTurn>,
    has_turn: bool,
    reads: usize,
    /// The end of the slot in which the last round began, and of the last one with changes.
    slot_end: Option<Instant>,
    gathers_until: Option<Instant>,
}

impl RoundPace {
    /// Returns false if the stream must wait before it begins a round.
    pub(super) fn try_begin(&mut self, slots: Option<Slots>) -> bool {
        let may_begin = std::mem::take(&mut self.has_turn) || slots.is_none();
        if may_begin {
            self.slot_end = slots.map(|slots| slots.end(clock::now()));
        }
        may_begin
    }

    /// Records that this round has changes, so that the next one waits for the slot's end.
    pub(super) const fn note_changes(&mut self) {
        self.gathers_until = self.slot_end;
    }

    /// Lets a new watch get its first change without waiting for the slot's end.
    pub(super) const fn note_new_watch(&mut self) {
        self.gathers_until = None;
    }

    /// Returns false if the stream must wait before it reads another watch.
    pub(super) const fn try_read(&mut self) -> bool {
        self.has_turn = false;
        self.reads += 1;
        self.reads <= READS_PER_TURN
    }

    /// Waits until the stream may go on. One that is behind does not wait for the slot's end. Cancel safe.
    pub(super) async fn wait(&mut self, slots: Option<Slots>, is_behind: bool) {
        if slots.is_some() {
            let until = self.gathers_until.filter(|_| !is_behind);
            if let Some(rest) = until.and_then(|it| it.checked_duration_since(clock::now())) {
                runtime::sleep(rest).await;
            }
            self.turn.get_or_insert_with(BackgroundTurn::request).await;
        } else {
            runtime::yield_now().await;
        }
        (self.turn, self.has_turn, self.reads) = (None, true, 0);
    }
}
