//! Replies to many waiting tasks, with one wake-up for each of their threads.
//!
//! Waking a task on another runtime is a system call, and the woken thread often interrupts the
//! sender. So a batch of replies travels to each runtime as one task, which wakes the receivers there.

use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Where one task waits for its reply.
#[derive(Debug)]
pub struct ReplySlot<T> {
    sender: oneshot::Sender<T>,
    /// `None` in a simulation.
    runtime: Option<Handle>,
}

impl<T> ReplySlot<T> {
    /// Returns a slot and its receiver, which the calling task must await.
    #[must_use]
    pub fn new() -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        let runtime = Handle::try_current().ok().filter(|_| !super::IS_SIMULATED);
        (Self { sender, runtime }, receiver)
    }
}

/// Sends each value to its slot. A runtime that is busy or stopped delays only its own tasks.
pub fn reply_to_all<T: Send + 'static>(replies: impl IntoIterator<Item = (ReplySlot<T>, T)>) {
    let here = Handle::try_current().ok().map(|runtime| runtime.id());
    let mut groups: Vec<(Handle, Vec<_>)> = Vec::new();
    for (ReplySlot { sender, runtime }, value) in replies {
        let Some(runtime) = runtime.filter(|it| Some(it.id()) != here) else {
            send_each([(sender, value)]);
            continue;
        };
        match groups.iter_mut().find(|(it, _)| it.id() == runtime.id()) {
            Some((_, group)) => group.push((sender, value)),
            None => groups.push((runtime, vec![(sender, value)])),
        }
    }
    for (runtime, group) in groups {
        if group.len() == 1 {
            send_each(group);
        } else {
            runtime.spawn(async { send_each(group) });
        }
    }
}

fn send_each<T>(replies: impl IntoIterator<Item = (oneshot::Sender<T>, T)>) {
    for (sender, value) in replies {
        // Sending fails only if the receiver has stopped waiting.
        drop(sender.send(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_gets_its_own_reply_while_other_runtimes_stand_still() {
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .build()
                .unwrap()
        };
        let runtimes = [runtime(), runtime(), runtime()];
        let slot = |number: usize| runtimes[number % 3].block_on(async { ReplySlot::new() });
        let (slots, receivers): (Vec<_>, Vec<_>) = (0..9).map(slot).unzip();
        let [running, _idle, stopped] = runtimes;
        drop(stopped);
        reply_to_all(slots.into_iter().zip(0..));
        for (number, receiver) in receivers.into_iter().enumerate().step_by(3) {
            assert_eq!(running.block_on(receiver), Ok(number));
        }
    }
}
