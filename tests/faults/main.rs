//! Slow tests of the real binary, and tests with faults. Some need root or other programs, and skip
//! themselves without. To run one topic: `cargo test --test faults -- failures::`.
//!
//! The folder decides when a test runs. CI begins with `chaos`, ends with `alone`, and leaves out `long`.

#![cfg(target_os = "linux")]

mod alone;
mod buckets;
mod chaos;
mod clients;
mod disk;
mod guarantees;
mod long;
mod members;
mod network;
mod process;
mod python;
