//! Configuration reload: keeps a copy of the text keys below `config/`, and prints it after each
//! change.
//!
//! `cargo run -p conclave-client --example config_reload -- localhost:11000`

#![expect(clippy::print_stdout, reason = "an example")]

use std::collections::BTreeMap;

use conclave_client::{Conclave, Result, StreamExt as _, Update};

#[tokio::main]
async fn main() -> Result<()> {
    let addresses = std::env::args()
        .nth(1)
        .unwrap_or("localhost:11000".to_owned());
    let mut updates = Conclave::new(&addresses)?.watch("config/").with_state();
    let mut config = BTreeMap::new();
    while let Some(update) = updates.next().await {
        match update? {
            Update::Reset(state) => {
                config = state
                    .records
                    .into_iter()
                    .filter(|it| it.binary_key.is_none())
                    .map(|it| (it.key, it.value))
                    .collect();
            }
            Update::Change(change) if change.binary_key.is_none() => match change.record {
                Some(record) => drop(config.insert(record.key, record.value)),
                None => drop(config.remove(&change.key)),
            },
            _ => continue,
        }
        println!("{config:?}");
    }
    Ok(())
}
