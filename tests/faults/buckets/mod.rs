//! `-backup-url` and `restore --in s3://…` against a real `MinIO`, in a network with no way out.

mod failures;
mod restoring;
pub(crate) mod saving;

use conclave_tests::api::backups::wait_saved;
use conclave_tests::buckets::{BucketProxy, BucketServer, variables};
use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, TestNode};

pub(crate) const URL: &str = "s3://acme/prod/";
const PREFIX: &str = "prod/";
const EVERY_SECOND: [&str; 2] = ["-backup-every=1s", "-backup-keep=1"];

/// One node that is not started yet, and reaches `MinIO` through a proxy.
pub(crate) struct BucketRig {
    pub(crate) cluster: Cluster,
    pub(crate) proxy: BucketProxy,
    /// The last field, because it holds the network of the others.
    pub(crate) server: BucketServer,
}

impl BucketRig {
    /// Returns `None` if the test was skipped.
    pub(crate) async fn without_bucket() -> Option<Self> {
        let server = BucketServer::minio().await?;
        let proxy = BucketProxy::start(&server).await;
        let mut cluster = Cluster::builder().nodes(1).prepare().await;
        cluster[0].set_env(&variables(proxy.endpoint()));
        Some(Self {
            cluster,
            proxy,
            server,
        })
    }

    pub(crate) async fn new() -> Option<Self> {
        let rig = Self::without_bucket().await?;
        rig.server.create_bucket().await;
        Some(rig)
    }

    pub(crate) fn node(&self) -> &TestNode {
        &self.cluster[0]
    }

    /// Starts the node anew, with `-backup-url` and these flags.
    pub(crate) async fn schedule(&mut self, flags: &[&str]) {
        let node = &mut self.cluster[0];
        node.kill();
        node.set_args(node.usual_args());
        node.add_args(["-backup-url", URL]);
        node.add_args(flags.iter().copied());
        node.start().await;
    }

    /// Writes one key, and returns the name of the first backup, which has that key. The key's value
    /// fills most of the backup.
    pub(crate) async fn save_first(&mut self, flags: &[&str]) -> String {
        self.cluster[0].start().await;
        let value = "v".repeat(100_000);
        let written = self.node().put("/api/keys/large", &value).await;
        written.expect_status(201);
        self.schedule(flags).await;
        wait_saved(self.node(), 1).await
    }

    /// Runs a command with the node's variables and further ones.
    async fn attempt(&self, line: &str, more: &[(&str, &str)]) -> Exit {
        let mut env = variables(self.proxy.endpoint());
        env.extend_from_slice(more);
        let words = Vec::from_iter(line.split(' '));
        run_in(self.cluster.folder(), &words, &env, DONE_WITHIN).await
    }

    /// As [`Self::attempt`], and checks the exit code.
    async fn run_with(&self, line: &str, more: &[(&str, &str)], code: i32) -> Exit {
        let exit = self.attempt(line, more).await;
        assert_eq!(exit.status.code(), Some(code), "{line}: {exit:#?}");
        exit
    }

    pub(crate) async fn run(&self, line: &str, code: i32) -> Exit {
        self.run_with(line, &[], code).await
    }

    /// Checks a backup by the way that has no faults.
    async fn assert_intact(&self, name: &str) {
        let direct = [("AWS_ENDPOINT_URL", self.server.endpoint())];
        let line = format!("restore --dry-run --in {URL}{name}");
        self.run_with(&line, &direct, 0).await;
    }

    /// Returns the names below the prefix, without the prefix.
    async fn names(&self) -> Vec<String> {
        let names = self.server.names(PREFIX).await.into_iter();
        names.map(|it| it[PREFIX.len()..].to_owned()).collect()
    }

    /// Stores a copy of a backup with one flipped bit.
    async fn put_damaged(&self, original: &str, name: &str) {
        let mut bytes = self.server.get(&format!("{PREFIX}{original}")).await;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        self.server.put(&format!("{PREFIX}{name}"), &bytes).await;
    }
}

/// Returns a backup's name with one part replaced: the node, time, cluster or number.
fn with_part(name: &str, index: usize, part: &str) -> String {
    let mut parts = Vec::from_iter(name.split('-'));
    parts[index] = part;
    parts.join("-")
}
