//! Tests of outlines and progress.

use conclave_shared::{
    api::folders::{PlannedKey, RollbackRequest, RollbackResult},
    plan::{KeySet, Plan},
};

use super::{progress::WriteCounts, *};

/// The deletion of `count` keys, of which `k 0` has a lease and `k 1` this revision.
fn deletion(revision: u64, count: usize) -> PlanOutline {
    let keys = (0..count).map(|at| {
        let value = PlanValue {
            revision: if at == 1 { revision } else { 1 },
            is_temporary: at == 0,
            ..PlanValue::default()
        };
        (format!("k {at}").into_bytes(), value)
    });
    let mut outline = PlanOutline::default();
    outline.add_plan(Plan::between(keys.collect(), KeySet::new(), true));
    outline
}

#[test]
fn a_large_plan_has_parts_and_temporary_keys_are_named() {
    let outline = deletion(1, 300);
    assert_eq!((outline.parts, deletion(1, 25_000).parts), (1, 3));
    assert_eq!(outline.sentence(), "299 keys: 299 to delete.");
    assert_eq!(outline.skipped_keys, ["k 0"]);
    assert_eq!(outline.left_out(), " Skipped 1 key with a TTL or lease.");
}

#[test]
fn a_new_plan_names_the_keys_of_a_conflict() {
    assert_eq!(
        deletion(2, 300).changed_since(&deletion(1, 300).steps[0]),
        ["k 1"]
    );
}

#[test]
fn an_empty_plan_has_no_request() {
    let mut outline = PlanOutline::default();
    outline.add_plan(Plan::default());
    assert!(outline.steps.is_empty());
}

#[test]
fn rollbacks_use_the_bodies_of_the_api() {
    let scope = RollbackScope::Prefix("a\"/".to_owned(), 4);
    let request: RollbackRequest =
        serde_json::from_str(&scope.json(true, Some(9), Some("YQ"))).unwrap();
    assert_eq!(
        (request.prefix.as_deref(), request.seen),
        (Some("a\"/"), Some(9))
    );
    let change = Difference::Added;
    let result = RollbackResult {
        to: Some(4),
        seen: Some(9),
        parts: 1,
        keys: vec![PlannedKey {
            key: "a".to_owned(),
            key_base64: None,
            change,
        }],
        ..RollbackResult::default()
    };
    let mut outline = PlanOutline::default();
    outline.add_rollback(
        scope,
        serde_json::from_str(&serde_json::to_string(&result).unwrap()).unwrap(),
    );
    assert_eq!(outline.rows[0].new, ValueSource::At(4));
    assert!(matches!(
        outline.steps[..],
        [PlanStep::Rollback { seen: 9, .. }]
    ));
}

#[test]
fn progress_has_only_own_revisions_and_admits_a_doubt() {
    let mut progress = PlanProgress::default();
    progress.record(7, WriteCounts([1, 0, 2_000]));
    progress.record(8, WriteCounts::default());
    assert_eq!(progress.revisions, [7]);
    assert_eq!(progress.sentence(), "1 added, 2,000 deleted.");
    progress.is_uncertain = true;
    assert!(progress.sentence().contains("perhaps more"));
}
