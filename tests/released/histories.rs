//! Data directories whose histories have the formats 3 and 4, written by `record-history3.sh` and
//! `record-history4.sh`.

use std::path::Path;

use conclave_tests::api::key_history::{history, value_at};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::wait_for;
use serde_json::{Value, json};

use crate::format4::prepare;
use crate::turn::Turn;
use crate::{directories, recording};

#[tokio::test]
async fn a_history_of_format_3_is_opened_whole() {
    // A release that is being recorded may not know this format.
    if recording::target().is_some() {
        return;
    }
    let _turn = Turn::History.take().await;
    let mut cluster = prepare().await;
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/history3/node0");
    directories::copy(&recorded, &cluster[0].data_dir()).unwrap();
    let node = &mut cluster[0];
    node.start().await;
    assert!(!node.data_dir().join("history.broken-1").exists());
    directories::assert_opened_format(node).await;
    // Every key was deleted, and remains only in the history.
    assert_eq!(node.status_number("keys").await, 0);

    let mut times = Vec::new();
    for (key, values) in [
        ("gone", json!([null, "second", null, "first"])),
        ("f/7", json!([null, ""])),
    ] {
        let history = node.get(&format!("/api/keys/{key}?history=true")).await;
        let history = history.expect_status(200).json();
        let versions = history["versions"].as_array().unwrap();
        let found = versions.iter().map(|it| it["record"]["value"].clone());
        assert_eq!(found.collect::<Value>(), values);
        times.extend(versions.iter().map(|it| it["wall_time_ms"].as_u64()));
    }
    // The history reads this time in its first pass after the start.
    let oldest = wait_for("the oldest time", RECOVERED_WITHIN, async || {
        let oldest = node.try_status().await?["oldest_wall_time_ms"].take();
        oldest.as_u64().ok_or_else(|| oldest.to_string())
    })
    .await;
    assert_eq!(Some(Some(oldest)), times.into_iter().min());
}

#[tokio::test]
async fn a_history_of_format_4_has_its_references_and_kept_changes() {
    if recording::target().is_some() {
        return;
    }
    let _turn = Turn::History.take().await;
    let mut cluster = prepare().await;
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/history4/node0");
    directories::copy(&recorded, &cluster[0].data_dir()).unwrap();
    let node = &mut cluster[0];
    node.start().await;
    assert!(!node.data_dir().join("history.broken-1").exists());

    let long = |letter: &str| letter.repeat(200);
    for (key, values, replaced) in [
        ("kept/changed", json!(["wrong"]), "good".to_owned()),
        ("kept/deleted", json!([null]), "good".to_owned()),
        // The first of these refers to a trimmed page.
        ("referring", json!([null, long("c"), long("b")]), long("a")),
    ] {
        let history = history(node, key).await;
        let versions = history["versions"].as_array().unwrap();
        let found = versions.iter().map(|it| it["record"]["value"].clone());
        assert_eq!(found.collect::<Value>(), values);
        let oldest = versions.last().unwrap()["revision"].as_u64().unwrap();
        assert!(oldest < history["oldest"].as_u64().unwrap() || key == "referring");
        assert_eq!(value_at(node, key, oldest - 1).await, Some(replaced));
    }
}
