//! Slow tests of the real binary, and tests with faults. Some need root or other programs, and skip
//! themselves without. To run one topic: `cargo test --test it -- failures::`.

#![cfg(target_os = "linux")]

mod disk;
mod guarantees;
mod members;
mod network;
mod process;
