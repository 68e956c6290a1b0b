//! A data directory whose history has format 3, written by `record-history3.sh`.

use std::path::Path;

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
    let _turn = Turn::History3.take().await;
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
