//! A record has the client label and the wall time of its last write.

use std::sync::Arc;

use super::*;

fn author<'a>(machine: &'a TestMachine, name: &str) -> (Option<&'a str>, Option<u64>) {
    let record = machine.state.get(name).unwrap();
    (record.modified_by(), record.modified_ms())
}

#[test]
fn only_writes_after_the_switch_have_an_author() {
    let mut machine = TestMachine::of_format(BINARY_FORMAT);
    machine.run(put("old", "1"));
    machine.run(put("both", "1"));
    machine.switch();
    machine.wall_time_ms = NUMBER_EPOCH_MS;
    machine.run(add("both", 1, Lifetime::Forever));
    let command = machine.command(put("unlabelled", "1"));
    machine.apply(&Command {
        client: None,
        ..command
    });
    let machine = machine.reloaded();
    assert_eq!(author(&machine, "old"), (None, None));
    assert_eq!(
        author(&machine, "both"),
        (Some("ann"), Some(NUMBER_EPOCH_MS))
    );
    assert_eq!(
        author(&machine, "unlabelled"),
        (None, Some(NUMBER_EPOCH_MS))
    );
}

#[test]
fn the_author_and_the_time_are_in_the_hash() {
    let hash = |client: &str, wall_time_ms| {
        let mut machine = TestMachine::new();
        let (client, command) = (Some(client.into()), machine.command(put("k", "v")));
        machine.apply(&Command {
            client,
            wall_time_ms,
            ..command
        });
        assert_eq!(machine.reloaded().state.hash(), machine.state.hash());
        machine.state.hash()
    };
    assert_ne!(hash("ann", 1), hash("bob", 1));
    assert_ne!(hash("ann", 1), hash("ann", u64::MAX));
}

#[test]
fn the_records_of_each_of_many_authors_share_their_labels() {
    let mut machine = TestMachine::new();
    for number in 0..1_000 {
        let client = Some(format!("author {}", number % 500).into());
        let command = machine.command(put(&number.to_string(), "v"));
        machine.apply(&Command { client, ..command });
    }
    let state = machine.reloaded().state;
    let labels = |number: u64| &state.get(&number.to_string()).unwrap().labels;
    assert!((0..500).all(|it| Arc::ptr_eq(labels(it), labels(it + 500))));
}
