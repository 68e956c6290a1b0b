//! Gives keys the values that they had before a revision.

use std::{cell::RefCell, rc::Rc};

use super::write::ApiWrite;
use crate::{
    browser::{LocalTask, all},
    model::events::undo::{UndoStep, UndoTally},
};

/// Concurrent writes. A browser has six connections to a node, and the stream takes one.
const AT_ONCE: usize = 4;

/// Writes the steps, skips keys that were written since, and stops at any other error.
pub(crate) async fn undo(steps: Vec<UndoStep>, progress: Rc<dyn Fn(&UndoTally)>) -> UndoTally {
    let steps = Rc::new(RefCell::new(steps));
    let tally = Rc::new(RefCell::new(UndoTally::default()));
    let writer = |_| -> LocalTask {
        let (steps, tally, progress) = (steps.clone(), tally.clone(), progress.clone());
        Box::pin(async move {
            loop {
                let Some(step) = steps.borrow_mut().pop() else {
                    return;
                };
                let write = ApiWrite::restore(&step.key, step.restore).cas(step.expected);
                let written = write.send(|_| ()).await;
                let mut tally = tally.borrow_mut();
                match written {
                    Ok(_) => tally.restored += 1,
                    Err(why) if why.status() == 412 => tally.skipped += 1,
                    Err(why) => {
                        tally.failure = Some(why.sentence());
                        steps.borrow_mut().clear();
                    }
                }
                progress(&tally);
            }
        })
    };
    all((0..AT_ONCE).map(writer).collect()).await;
    tally.take()
}
