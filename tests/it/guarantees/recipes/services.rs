//! The three example programs of the Python client: feature flags, a job and a registry.

use std::time::Duration;

use conclave_tests::{Request, TestNode, wait_for};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::election::{assert_fenced, next_write};
use super::program::{RecipeLogin, RunningRecipe};
use super::{CURRENT_WITHIN, send_until_ok};

/// Names both the lock and the key of `job.py`.
pub(super) const JOB: &str = "jobs/report";
const FLAG: &str = "flags/checkout";
/// Changes with the flag, so that an old listing of the registry cannot pass as current.
const MARKER: &str = "services/web/marker";

pub(super) struct ExampleServices {
    flags: Vec<RunningRecipe>,
    jobs: [RunningRecipe; 3],
    registries: Vec<RunningRecipe>,
    /// What every registry must show.
    instances: Value,
    round: u64,
}

async fn wait_prints(program: &RunningRecipe, bound: Duration, is_wanted: impl Fn(&str) -> bool) {
    wait_for(&format!("{} is current", program.name), bound, async || {
        let line = program.last_line();
        is_wanted(&line).then_some(()).ok_or(line)
    })
    .await;
}

impl ExampleServices {
    pub(super) fn start(login: &RecipeLogin) -> Self {
        let mut services = Self {
            flags: Vec::new(),
            jobs: ["job.py"; 3].map(|name| login.start(name, &[])),
            registries: Vec::new(),
            instances: json!({}),
            round: 0,
        };
        services.add_instance(login);
        services
    }

    /// Starts another reader of the flags, and another registered service.
    pub(super) fn add_instance(&mut self, login: &RecipeLogin) {
        let name = self.registries.len().to_string();
        let address = format!("web{name}:8080");
        self.flags.push(login.start("flags.py", &[]));
        self.registries
            .push(login.start("registry.py", &[&name, &address]));
        self.instances[format!("services/web/{name}")] = json!(address);
    }

    /// Checks that every program has the last change. This needs no quorum.
    pub(super) async fn assert_informed(&self, deadline: Instant) {
        let flag = format!("checkout: {}", self.round);
        for program in &self.flags {
            wait_prints(program, deadline - Instant::now(), |line| line == flag).await;
        }
        let marker = format!(r#""{MARKER}": "{}""#, self.round);
        for program in &self.registries {
            let is_wanted = |line: &str| line.contains(&marker);
            wait_prints(program, deadline - Instant::now(), is_wanted).await;
        }
    }

    /// Changes the flag and the registry, and checks that all programs follow and are registered.
    pub(super) async fn assert_current(&mut self, node: &TestNode) {
        let deadline = Instant::now() + CURRENT_WITHIN;
        self.round += 1;
        let value = self.round.to_string();
        let puts = [FLAG, MARKER].map(|key| json!({"op": "put", "key": key, "value": value}));
        let request = Request::post("/api/txn", json!({"then": puts}).to_string())
            .header("Idempotency-Key", &format!("services-{value}"));
        send_until_ok(node, &request).await;
        self.instances[MARKER] = json!(value);

        self.assert_informed(deadline).await;
        for program in &self.registries {
            let is_wanted = |line: &str| {
                serde_json::from_str::<Value>(line).is_ok_and(|shown| shown == self.instances)
            };
            wait_prints(program, deadline - Instant::now(), is_wanted).await;
        }
    }

    pub(super) async fn assert_a_lost_lease_is_replaced(&mut self, node: &TestNode) {
        let request = Request::get("/api/keys/services/web/0?format=json");
        let record = send_until_ok(node, &request).await;
        let lease = record["lease"].as_str().expect("a lease");
        let revocation =
            Request::delete(&format!("/api/leases/{lease}")).header("Idempotency-Key", "revoke");
        send_until_ok(node, &revocation).await;
        self.assert_current(node).await;
    }

    /// Takes the lock from the running job, and checks all writes that the jobs have made.
    pub(super) async fn assert_jobs_are_fenced(&mut self, node: &TestNode) {
        next_write(node, JOB).await;
        let target = format!("/api/locks?name={JOB}&force=true");
        send_until_ok(node, &Request::delete(&target)).await;
        next_write(node, JOB).await;
        assert_fenced(node, JOB).await;
        for job in &mut self.jobs {
            assert_eq!(job.exited(), None);
        }
    }
}
