//! Fuzzes the reading of what etcd clients send.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| conclave_api::etcd::fuzzing::etcd(bytes));
