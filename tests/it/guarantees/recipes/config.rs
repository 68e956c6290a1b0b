//! Changes a folder, and checks the recipes that follow it.

use std::collections::BTreeMap;

use conclave_tests::{Request, TestNode, wait_for};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::program::{RecipeLogin, RunningRecipe};
use super::{CURRENT_WITHIN, send_until_ok};

pub(super) const FOLLOWERS: [&str; 2] = ["follow_config.py", "follow-config.mjs"];
const PREFIX: &str = "app/ä +/";
/// More than one page of the JavaScript recipe's listing.
const KEYS: usize = 110;

#[derive(Default)]
pub(super) struct FollowedFolder {
    /// The folder's content after each revision that changed it.
    versions: BTreeMap<u64, Value>,
    followers: Vec<RunningRecipe>,
}

impl FollowedFolder {
    pub(super) async fn start(node: &TestNode, login: &RecipeLogin) -> Self {
        let mut folder = Self::default();
        folder.change(node).await;
        folder.followers = FOLLOWERS.map(|name| login.start(name, &[PREFIX])).into();
        wait_for("both streams are open", super::SOON, async || {
            let addresses = folder.addresses();
            (addresses.len() == 2)
                .then_some(())
                .ok_or(format!("{addresses:?}"))
        })
        .await;
        folder
    }

    /// Starts another follower in each language, and waits for its first result.
    pub(super) async fn add_followers(&mut self, login: &RecipeLogin) {
        let added = FOLLOWERS.map(|name| login.start(name, &[PREFIX]));
        let deadline = Instant::now() + CURRENT_WITHIN;
        for follower in &added {
            let what = format!("{} has a first result", follower.name);
            wait_for(&what, deadline - Instant::now(), async || {
                let line = follower.output().pop();
                line.ok_or_else(|| "no output".to_owned())
            })
            .await;
        }
        self.followers.extend(added);
    }

    /// Returns the address of each follower's latest stream.
    pub(super) fn addresses(&self) -> Vec<String> {
        let address = |line: &String| line.strip_prefix("following https://").map(str::to_owned);
        let latest = |follower: &RunningRecipe| follower.log().iter().rev().find_map(address);
        self.followers.iter().filter_map(latest).collect()
    }

    /// Adds, changes and deletes keys in one transaction, and returns its revision.
    async fn change(&mut self, node: &TestNode) -> u64 {
        let round = self.versions.len();
        let binary = format!("{PREFIX}binary");
        let empty = format!("{PREFIX}empty");
        let mut content = json!({&binary: [255, 0], &empty: ""});
        let mut operations = vec![
            json!({"op": "put", "key": binary, "value_base64": "/wA="}),
            json!({"op": "put", "key": empty, "value": ""}),
            json!({"op": "delete", "key": format!("{PREFIX}{round}")}),
        ];
        for number in 1..=KEYS {
            let key = format!("{PREFIX}{}", round + number);
            content[&key] = json!(format!("{round}: ü\u{2028}🔑\n\n"));
            operations.push(json!({"op": "put", "key": key, "value": content[&key]}));
        }
        let request = Request::post("/api/txn", json!({"then": operations}).to_string())
            .header("Idempotency-Key", &format!("round-{round}"));
        let answer = send_until_ok(node, &request).await;
        let revision = answer["revision"].as_u64().expect("a revision");
        self.versions.insert(revision, content);
        revision
    }

    pub(super) async fn assert_follows_a_change(&mut self, node: &TestNode, fault: &str) {
        let revision = self.change(node).await;
        let deadline = Instant::now() + CURRENT_WITHIN;
        for follower in &self.followers {
            let what = format!("{} is current after {fault}", follower.name);
            wait_for(&what, deadline - Instant::now(), async || {
                let line = follower.last_line();
                (revision_of(&line) >= revision)
                    .then_some(())
                    .ok_or(format!("{line:.80}"))
            })
            .await;
        }
    }

    /// Checks that each printed configuration is the folder at its revision, and that none goes back.
    pub(super) fn assert_whole_and_ordered(&self) {
        for follower in &self.followers {
            let lines = follower.output();
            assert!(lines.iter().map(|line| revision_of(line)).is_sorted());
            for line in lines {
                let (_, printed) = line.split_once(' ').expect("a revision and a folder");
                let printed: Value = serde_json::from_str(printed).expect("JSON");
                let written = self.versions.range(..=revision_of(&line)).next_back();
                assert_eq!(Some(&printed), written.map(|it| it.1), "{}", follower.name);
            }
        }
    }
}

fn revision_of(line: &str) -> u64 {
    let number = line.split(' ').next().and_then(|word| word.parse().ok());
    number.expect("a line that starts with a revision")
}
