//! Configuration reload: keeps a copy of the text keys below `config/`, and prints it after each
//! change. It never prints a part of a transaction.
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
    let watch = Conclave::new(&addresses)?.watch("config/");
    let mut updates = watch.with_state().with_progress().wait_for_cluster();
    let (mut config, mut printed) = (BTreeMap::new(), None);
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
            // Only here are all changes of a revision in the copy.
            Update::Progress(_) if printed.as_ref() != Some(&config) => {
                println!("{config:?}");
                printed = Some(config.clone());
            }
            _ => {}
        }
    }
    Ok(())
}
