//! A network with only loopback, for tests that run other projects' programs. Needs root and `ip`,
//! like `far_host`.

use std::fs::File;
use std::marker::PhantomData;
use std::os::fd::AsFd as _;
use std::process::id;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::Ports;
use crate::faults::far_host::{ip, remove_leftovers};

/// Prefix of the namespace names, followed by the id of the creating process.
const PREFIX: &str = "private-";

/// Keeps the calling thread in a network namespace of its own until it is dropped. The thread's new
/// sockets, threads and processes are in that namespace too, and can reach no other host.
#[derive(Debug)]
pub struct PrivateNetwork {
    name: String,
    original: File,
    /// Only the thread that has entered can leave.
    _not_send: PhantomData<*const ()>,
}

impl PrivateNetwork {
    /// Creates the namespace and enters it.
    ///
    /// # Panics
    ///
    /// The setup fails; check [`missing`](super::far_host::missing) first.
    #[must_use]
    pub fn enter() -> Self {
        remove_leftovers(PREFIX);
        // A reserved port is a number that no other running test has.
        let name = format!("{PREFIX}{}-{}", id(), Ports::reserve().http);
        for line in [
            format!("netns add {name}"),
            format!("-n {name} link set lo up"),
        ] {
            ip(&line).unwrap_or_else(|error| panic!("{error}"));
        }
        let original = File::open("/proc/thread-self/ns/net").expect("this thread's namespace");
        let private = File::open(format!("/run/netns/{name}")).expect("the new namespace");
        move_into(&private).expect("the thread enters the namespace");
        Self {
            name,
            original,
            _not_send: PhantomData,
        }
    }
}

impl Drop for PrivateNetwork {
    fn drop(&mut self) {
        drop(ip(&format!("netns del {}", self.name)));
        move_into(&self.original).expect("the thread returns to its namespace");
    }
}

fn move_into(namespace: &File) -> rustix::io::Result<()> {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
}
