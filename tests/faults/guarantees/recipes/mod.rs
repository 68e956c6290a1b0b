//! The examples of `docs/programs.md` run as they are. `tests/faults/clients` has their clients under faults.

mod program;

use std::process::Command;
use std::time::Duration;

use conclave_tests::report::skipped;
use conclave_tests::{Cluster, TestNode, wait_for};
use rustix::process::Signal;

use program::{RecipeLogin, RunningRecipe};

/// Enough for an interpreter to start, on a busy machine.
const SOON: Duration = Duration::from_secs(60);
const PERMISSIONS: &str =
    "read:app/ read:flags/ write:services/ write:jobs/ lock:jobs/ write:checks/ lock:checks/";

async fn wait_prints(program: &RunningRecipe, text: &str) {
    let what = format!("{} prints `{text}`", program.name);
    wait_for(&what, SOON, async || {
        let line = program.last_line();
        line.contains(text).then_some(()).ok_or(line)
    })
    .await;
}

async fn wait_stored(node: &TestNode, key: &str, text: &str) {
    wait_for(&format!("{key} has `{text}`"), SOON, async || {
        let value = node.get(&format!("/api/keys/{key}")).await;
        let is_stored = value.status == 200 && value.text().contains(text);
        is_stored.then_some(()).ok_or(value.text())
    })
    .await;
}

async fn assert_examples_follow(node: &TestNode, login: &RecipeLogin) {
    let followers = ["follow_config.py", "follow-config.mjs"].map(|it| login.start(it, &["app/"]));
    let flags = login.start("flags.py", &[]);
    for value in ["first", "second"] {
        node.put("/api/keys/app/pool", value).await;
        node.put("/api/keys/flags/checkout", value).await;
        for follower in &followers {
            wait_prints(follower, &format!("\"{value}\"}}")).await;
        }
        wait_prints(&flags, &format!("checkout: {value}")).await;
    }
}

async fn assert_examples_lead(node: &TestNode, login: &RecipeLogin) {
    for name in ["elect_leader.py", "elect-leader.mjs"] {
        let key = format!("jobs/{name}");
        let mut candidate = login.start(name, &[&key, &key]);
        wait_prints(&candidate, "leading with token ").await;
        wait_stored(node, &key, "\"token\":").await;
        candidate.signal(Signal::TERM);
        assert!(candidate.wait_exit().await.success(), "{name}");
        let locks = node.get(&format!("/api/locks?prefix={key}")).await.json();
        assert_eq!(locks["locks"], serde_json::json!([]), "{name}");
    }
    wait_prints(&login.start("job.py", &[]), "reported with token ").await;
}

async fn assert_the_example_registers(node: &TestNode, login: &RecipeLogin) {
    let mut registry = login.start("registry.py", &["a", "web:8080"]);
    wait_prints(&registry, r#"{"services/web/a": "web:8080"}"#).await;
    registry.signal(Signal::TERM);
    assert!(registry.wait_exit().await.success());
    assert_eq!(node.get("/api/keys/services/web/a").await.status, 404);
}

#[tokio::test]
async fn the_examples_run_as_they_are() {
    for interpreter in ["python3", "node"] {
        if Command::new(interpreter).arg("--version").output().is_err() {
            return skipped(&format!("{interpreter} is not installed"));
        }
    }
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let login = RecipeLogin::new(&cluster, PERMISSIONS).await;
    assert_examples_follow(&cluster[0], &login).await;
    assert_examples_lead(&cluster[0], &login).await;
    assert_the_example_registers(&cluster[0], &login).await;
    let mut importer = login.start("import_recipes.mjs", &[]);
    assert!(importer.wait_exit().await.success());
}
