//! Fuzzes the reading of log-ins, and of their rules.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| conclave_security::login::fuzzing::login(bytes));
