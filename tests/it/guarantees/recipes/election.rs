//! Two recipes compete for one lock, and the history shows whose writes were applied.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_tests::{Request, TestNode, wait_for};
use rustix::process::Signal;
use serde_json::Value;

use super::program::{RecipeLogin, RunningRecipe};
use super::{SOON, send_until_ok};

pub(super) const CANDIDATES: [&str; 2] = ["elect_leader.py", "elect-leader.mjs"];
const TTL: Duration = Duration::from_secs(10);

pub(super) struct RecipeElection {
    /// Names both the lock and the key.
    pub(super) name: String,
    /// Leads first. The test freezes this candidate, and breaks its lock.
    first: RunningRecipe,
    second: RunningRecipe,
}

fn token_in(record: &Value) -> u64 {
    let text = record["value"].as_str().expect("a text value");
    let value: Value = serde_json::from_str(text).expect("JSON");
    value["token"].as_u64().expect("a fencing token")
}

fn leading_token(candidate: &RunningRecipe) -> Option<u64> {
    candidate
        .last_line()
        .strip_prefix("leading with token ")?
        .parse()
        .ok()
}

async fn wait_leads(candidate: &RunningRecipe) -> u64 {
    wait_for(&format!("{} leads", candidate.name), SOON, async || {
        leading_token(candidate).ok_or_else(|| candidate.last_line())
    })
    .await
}

async fn wait_gives_up(candidate: &RunningRecipe, token: u64, bound: Duration) {
    wait_for(
        &format!("{} stops leading", candidate.name),
        bound,
        async || {
            (leading_token(candidate) != Some(token))
                .then_some(())
                .ok_or_else(|| candidate.last_line())
        },
    )
    .await;
}

impl RecipeElection {
    pub(super) async fn start(
        login: &RecipeLogin,
        first: &'static str,
        second: &'static str,
    ) -> Self {
        let name = format!("jobs/{first}");
        let first = login.start(first, &[&name, &name]);
        wait_leads(&first).await;
        let second = login.start(second, &[&name, &name]);
        Self {
            name,
            first,
            second,
        }
    }

    pub(super) async fn freeze_holder_until_replaced(&self) {
        let token = wait_leads(&self.first).await;
        self.first.signal(Signal::STOP);
        assert!(wait_leads(&self.second).await > token);
        self.first.signal(Signal::CONT);
        wait_gives_up(&self.first, token, SOON).await;
    }

    /// Makes the first candidate write with an old token. A freeze rarely does, because the
    /// candidate checks its clock first. Ends with the second candidate as the leader.
    pub(super) async fn break_until_a_write_is_refused(&self, node: &TestNode) {
        // A renewal can reveal the loss before the next write, so one round may not be enough.
        for _ in 0..30 {
            let token = token_in(&next_write(node, &self.name).await);
            assert_fenced(node, &self.name).await;
            let was_refused = self.first.output().concat().contains("write refused");
            if was_refused && leading_token(&self.second) == Some(token) {
                return;
            }
            let target = format!("/api/locks?name={}&force=true", self.name);
            send_until_ok(node, &Request::delete(&target)).await;
            wait_gives_up(&self.first, token, SOON).await;
            wait_gives_up(&self.second, token, SOON).await;
        }
        panic!("no write of {} was refused", self.first.name);
    }

    pub(super) async fn assert_sigterm_releases(&mut self, node: &TestNode) {
        let token = wait_leads(&self.second).await;
        self.second.signal(Signal::TERM);
        assert!(self.second.wait_exit().await.success());
        assert!(token_in(&next_write(node, &self.name).await) > token);
        let events = events(node, &self.name).await;
        let is_release = |event: &Value| event["change"] == "released" && event["token"] == token;
        assert!(events.iter().any(is_release), "{events:?}");
    }

    /// Without any node, only the leader's own clock can stop it.
    pub(super) async fn assert_stops_within_ttl(&mut self) {
        if let Some(token) = leading_token(&self.first) {
            wait_gives_up(&self.first, token, TTL).await;
        }
        assert_eq!(self.first.exited(), None);
    }
}

/// Waits for a new write by a leader, and returns its record.
pub(super) async fn next_write(node: &TestNode, name: &str) -> Value {
    let request = Request::get(&format!("/api/keys?prefix={name}"));
    let before = send_until_ok(node, &request).await["revision"].as_u64();
    let mut client = node.client();
    wait_for(&format!("a leader writes {name}"), SOON, async || {
        let page = client
            .send(&request)
            .await
            .map_err(|it| it.to_string())?
            .json();
        let record = &page["keys"][0];
        (record["mod_revision"].as_u64() > before)
            .then(|| record.clone())
            .ok_or(page.to_string())
    })
    .await
}

/// Returns all changes of the lock and the key, the oldest first.
async fn events(node: &TestNode, name: &str) -> Vec<Value> {
    // The history is local, so the node must catch up first.
    send_until_ok(node, &Request::get("/api/locks?level=consistent")).await;
    let target = format!("/api/history?prefix={name}&types=put,lock&limit=1000");
    let page = send_until_ok(node, &Request::get(&target)).await;
    assert!(page["next"].is_null());
    page["events"]
        .as_array()
        .expect("events")
        .iter()
        .rev()
        .cloned()
        .collect()
}

/// Checks that each applied write has the token under which the lock was held at its revision.
pub(super) async fn assert_fenced(node: &TestNode, name: &str) {
    let events = events(node, name).await;
    let target = format!("/api/keys/{name}?history=true&limit=1000");
    let history = send_until_ok(node, &Request::get(&target)).await;
    let versions = history["versions"].as_array().expect("versions");
    let mut held = None;
    let mut tokens = BTreeSet::new();
    for event in events {
        if event["type"] == "put" {
            let version = versions
                .iter()
                .find(|it| it["revision"] == event["revision"]);
            let token = token_in(&version.expect("a kept version")["record"]);
            assert_eq!(Some(token), held, "applied with an old token: {event}");
            tokens.insert(token);
        } else if event["change"] == "granted" {
            held = event["token"].as_u64();
        } else if event["token"].as_u64() == held {
            held = None;
        }
    }
    assert!(tokens.len() > 1, "only one leader wrote: {tokens:?}");
}
