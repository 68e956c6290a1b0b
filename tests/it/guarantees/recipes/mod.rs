//! The Python client and the recipes of `docs/programs.md`, all at once on a secured cluster.

mod config;
mod election;
mod program;
mod services;

use std::process::Command;
use std::time::Duration;

use conclave_tests::report::skipped;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use futures::future::join_all;
use serde_json::Value;
use tokio::time::Instant;

use config::{FOLLOWERS, FollowedFolder};
use election::{CANDIDATES, RecipeElection, assert_fenced, next_write};
use program::RecipeLogin;
use services::{ExampleServices, JOB};

/// Enough for a lock to expire and pass on, on a busy machine.
const SOON: Duration = Duration::from_secs(60);
const CURRENT_WITHIN: Duration = Duration::from_secs(15);
const OUTAGE: Duration = Duration::from_secs(20);
const PERMISSIONS: &str =
    "read:app/ read:flags/ write:services/ write:jobs/ lock:jobs/ write:checks/ lock:checks/";

async fn send_until_ok(node: &TestNode, request: &Request) -> Value {
    let mut client = node.client();
    wait_for(&request.to_string(), SOON, async || {
        match client.send(request).await {
            Ok(response) if response.status == 200 => Ok(response.json()),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

struct RecipeSet {
    folder: FollowedFolder,
    /// Each language leads first in one of them.
    elections: [RecipeElection; 2],
    services: ExampleServices,
}

impl RecipeSet {
    async fn start(node: &TestNode, login: &RecipeLogin) -> Self {
        let services = ExampleServices::start(login);
        let [python, javascript] = CANDIDATES;
        let (folder, one, other) = tokio::join!(
            FollowedFolder::start(node, login),
            RecipeElection::start(login, python, javascript),
            RecipeElection::start(login, javascript, python),
        );
        Self {
            folder,
            elections: [one, other],
            services,
        }
    }

    async fn next_writes(&self, node: &TestNode) -> Vec<Value> {
        let [one, other] = &self.elections;
        let names = [one.name.as_str(), other.name.as_str(), JOB];
        join_all(names.map(|name| next_write(node, name))).await
    }

    async fn assert_working(&mut self, node: &TestNode, fault: &str) {
        tokio::join!(
            Box::pin(self.folder.assert_follows_a_change(node, fault)),
            Box::pin(self.services.assert_current(node)),
        );
        self.next_writes(node).await;
    }

    /// Leaves only `survivor` running for a while, and starts further programs meanwhile.
    async fn assert_outlasts_an_outage(
        &mut self,
        cluster: &mut Cluster,
        survivor: usize,
        login: &RecipeLogin,
    ) {
        let others = [(survivor + 1) % 3, (survivor + 2) % 3];
        for index in others {
            cluster[index].kill();
        }
        let end = Instant::now() + OUTAGE;
        self.services.add_instance(login);
        self.folder.add_followers(login).await;
        self.services.assert_informed(end).await;
        keep_fault_for(end - Instant::now()).await;
        for index in others {
            cluster[index].start().await;
        }
        let node = &cluster[survivor];
        self.assert_working(node, "an outage").await;
        self.services.assert_a_lost_lease_is_replaced(node).await;
    }

    async fn assert_fencing(&mut self, node: &TestNode) {
        let elections = join_all(self.elections.iter_mut().map(async |election| {
            election.break_until_a_write_is_refused(node).await;
            election.assert_sigterm_releases(node).await;
            assert_fenced(node, &election.name).await;
        }));
        tokio::join!(elections, self.services.assert_jobs_are_fenced(node));
    }

    /// Returns the nodes to which a follower or an elected leader is connected.
    async fn nodes_in_use(&self, cluster: &Cluster) -> Vec<usize> {
        let writes = self.next_writes(&cluster[0]).await;
        let streams = self.folder.addresses();
        let is_used = |node: &TestNode| {
            streams.contains(&node.http_address())
                || writes.iter().any(|it| it["origin"] == node.name())
        };
        (0..3).filter(|&index| is_used(&cluster[index])).collect()
    }
}

async fn assert_missing_permissions_end_recipes(login: &RecipeLogin) {
    let followers = FOLLOWERS.map(|name| login.start(name, &["other/"]));
    let candidates = CANDIDATES.map(|name| login.start(name, &["other", "other"]));
    for mut recipe in followers.into_iter().chain(candidates) {
        assert_eq!(recipe.wait_exit().await.code(), Some(1));
        assert!(recipe.log().concat().contains("forbidden"));
    }
}

async fn assert_modules_work(login: &RecipeLogin) {
    let names = ["use_python_client.py", "import_recipes.mjs"];
    for mut program in names.map(|name| login.start(name, &[])) {
        assert!(program.wait_exit().await.success(), "{}", program.name);
    }
}

#[tokio::test]
async fn the_recipes_stay_current_and_fenced_under_faults() {
    for interpreter in ["python3", "node"] {
        if Command::new(interpreter).arg("--version").output().is_err() {
            return skipped(&format!("{interpreter} is not installed"));
        }
    }
    let mut cluster = Cluster::builder().secured().links().start().await;
    let leader = cluster.leader().await;
    // Each fault moves the recipes on to the node that the next fault hits.
    let order = [(leader + 1) % 3, leader, (leader + 2) % 3];
    let login = RecipeLogin::new(&cluster, &order, PERMISSIONS).await;
    assert_missing_permissions_end_recipes(&login).await;
    assert_modules_work(&login).await;
    let mut recipes = RecipeSet::start(&cluster[leader], &login).await;
    recipes.assert_working(&cluster[leader], "the start").await;

    cluster[order[0]].pause();
    tokio::join!(
        recipes
            .folder
            .assert_follows_a_change(&cluster[leader], "a freeze"),
        join_all(
            recipes
                .elections
                .iter()
                .map(RecipeElection::freeze_holder_until_replaced)
        ),
    );
    cluster[order[0]].resume();

    let killed = cluster.leader().await;
    cluster[killed].kill();
    recipes
        .assert_working(&cluster[(killed + 1) % 3], "the leader's kill")
        .await;
    cluster[killed].start().await;

    for cut in recipes.nodes_in_use(&cluster).await {
        cluster.links().isolate(cut);
        recipes
            .assert_working(&cluster[(cut + 1) % 3], "a cut")
            .await;
        cluster.links().heal();
        cluster.wait_formed(&order, SOON).await;
    }

    for index in order {
        cluster[index].stop().await;
        cluster[index].start().await;
        recipes.assert_working(&cluster[index], "a restart").await;
    }
    // The last check has read from this node, so its keys are current.
    Box::pin(recipes.assert_outlasts_an_outage(&mut cluster, order[2], &login)).await;
    recipes.folder.assert_whole_and_ordered();
    Box::pin(recipes.assert_fencing(&cluster[(killed + 1) % 3])).await;

    cluster.nodes_mut().iter_mut().for_each(TestNode::kill);
    join_all(
        recipes
            .elections
            .iter_mut()
            .map(RecipeElection::assert_stops_within_ttl),
    )
    .await;
}
