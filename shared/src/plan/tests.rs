//! Tests of the planning rules.

use serde_json::{Value, json};

use super::source::JsonFormat;
use super::*;

/// A value that ends in `~` is temporary.
fn keys<'a>(pairs: impl IntoIterator<Item = (impl Into<Vec<u8>>, &'a str)>) -> KeySet {
    let value = |text: &str| PlanValue {
        bytes: text.trim_end_matches('~').into(),
        content_type: "t".into(),
        revision: 7,
        is_temporary: text.ends_with('~'),
    };
    pairs
        .into_iter()
        .map(|(key, text)| (key.into(), value(text)))
        .collect()
}

fn only_transaction(plan: &Plan) -> Value {
    let [part] = &plan.parts(PartRoom::EMPTY)[..] else {
        panic!("{plan:?}")
    };
    serde_json::from_str(&part.json()).unwrap()
}

fn skipped(plan: &Plan) -> Vec<String> {
    plan.summary(|key| key.escape_ascii().to_string())
        .skipped_keys
}

fn upper_case(key: &[u8]) -> Vec<u8> {
    key.to_ascii_uppercase()
}

#[test]
fn only_differences_are_written_and_each_has_a_condition() {
    let current = keys([
        ("conclave/x", "1"),
        ("equal", "1"),
        ("leased", "1~"),
        ("old", "1"),
        ("type", "\""),
    ]);
    let mut wanted = keys([
        (&b"equal"[..], "1"),
        (b"leased", "1"),
        (b"ttl", "1~"),
        (b"type", "\""),
        (b"\xff", ""),
    ]);
    wanted.get_mut(&b"type"[..]).unwrap().content_type = "u".into();
    let plan = Plan::between(current.clone(), wanted.clone(), true);
    let expected = json!({
        "if": [{"key": "old", "revision": 7}, {"key": "type", "revision": 7}, {"key_base64": "/w==", "revision": 0}],
        "then": [
            {"op": "delete", "key": "old"},
            {"op": "put", "key": "type", "value": "\"", "content_type": "u"},
            {"op": "put", "key_base64": "/w==", "value": "", "content_type": "t"},
        ],
    });
    assert_eq!(only_transaction(&plan), expected);
    assert_eq!(skipped(&plan), ["leased", "ttl"]);
    assert_eq!(
        Plan::between(current, wanted, false)
            .summary(|_| String::new())
            .removed,
        0
    );
    assert_eq!(
        only_transaction(&Plan::default()),
        json!({"if": [], "then": []})
    );
}

#[test]
fn a_move_deletes_a_source_only_if_the_target_keeps_its_value() {
    let sources = keys([("a", "1"), ("b", "1"), ("c", "1~"), ("conclave/x", "1")]);
    let plan = Plan::copy(sources, keys([("A", "1"), ("B", "1~")]), upper_case, true);
    let expected = json!({
        "if": [{"key": "A", "revision": 7}, {"key": "a", "revision": 7}],
        "then": [{"op": "delete", "key": "a"}],
    });
    assert_eq!(only_transaction(&plan), expected);
    assert_eq!(skipped(&plan), ["B", "c"]);
}

#[test]
fn parts_keep_to_the_limits_of_a_transaction() {
    let sizes = |count: usize, value: &str, moves| -> Vec<usize> {
        let sources = keys((0..count).map(|n| (format!("k{n}"), value)));
        let plan = Plan::copy(sources, KeySet::new(), upper_case, moves);
        let parts = plan.parts(PartRoom::EMPTY);
        assert!(
            parts
                .iter()
                .all(|part| part.json().len() <= limits::BODY_BYTES)
        );
        parts.iter().map(|part| part.entries.len()).collect()
    };
    assert_eq!(sizes(10_001, "v", false), [10_000, 1]);
    assert_eq!(sizes(10_001, "v", true), [20_000, 2]);
    assert_eq!(sizes(4, &"\n".repeat(limits::VALUE_BYTES), false), [3, 1]);
}

#[test]
fn a_json_file_is_recognised_by_its_first_object() {
    for (text, wanted) in [
        (r#"{"key":"a","value":"b"}"#, JsonFormat::Ambiguous),
        (r#"{"key":"a","value":"b","c":1}"#, JsonFormat::Nested),
        (r#"{"key":"a","mod_revision":1}"#, JsonFormat::Export),
        (r#"{"header":{"revision":1}}"#, JsonFormat::EtcdListing),
        (r#"{"header":{"title":1}}"#, JsonFormat::Nested),
    ] {
        let first = JsonSlice::parse(text).unwrap();
        assert_eq!(JsonFormat::of(first, false), wanted, "{text}");
    }
}
