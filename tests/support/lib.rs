//! What the tests of several crates share. It knows no other crate of Conclave.

pub mod fuzzing;
mod random;
pub mod scripted_s3;
mod settings;

pub use random::{Random, random_letters, random_value};
pub use settings::{SEED, by_tier, fresh_seed, rounds, seed, seeds};
