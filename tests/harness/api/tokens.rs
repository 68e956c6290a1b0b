//! A secured cluster with both client ports, and the shell of its administrator.

use std::fs;

use serde_json::{Value, json};

use crate::cluster::Builder;
use crate::cluster::run::{Exit, run_in};
use crate::etcd::json::encode;
use crate::etcd::{JsonClient, ServedCluster};
use crate::tools::DONE_WITHIN;
use crate::{Cluster, Request, TestNode};

/// What a node does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteVerdict {
    Allowed,
    /// The token is valid, but lacks the permission.
    Forbidden,
    /// The token is not valid.
    Unauthenticated,
    /// The node cannot judge the token now.
    Unavailable,
}

/// Runs commands in the cluster's folder, which has `secret`, `ca.pem` and the offline token `ops`.
#[derive(Debug)]
pub struct TokenShell {
    pub served: ServedCluster,
    /// The node that the commands call.
    pub called: usize,
}

impl TokenShell {
    /// Starts the cluster, and secures it.
    pub async fn start(builder: Builder) -> Self {
        let served = ServedCluster::start(builder.secured()).await;
        let shell = Self { served, called: 0 };
        shell.save("ca.pem", "secret certificate secret").await;
        shell.offline("ops admin").await;
        shell
    }

    /// Starts one node.
    pub async fn single() -> Self {
        Self::start(Cluster::builder().nodes(1)).await
    }

    #[must_use]
    pub fn node(&self, index: usize) -> &TestNode {
        &self.served.cluster[index]
    }

    /// Runs a line that is split at each space, by default as `ops`, and checks its exit code.
    pub async fn run(&self, line: &str, status: i32) -> Exit {
        let address = self.node(self.called).http_address();
        let variables = [
            ("CONCLAVE_ADDR", address.as_str()),
            ("CONCLAVE_CACERT", "ca.pem"),
            ("CONCLAVE_TOKEN_FILE", "ops"),
            ("CONCLAVE_SECRET", ""),
        ];
        let words = Vec::from_iter(line.split(' '));
        let exit = run_in(
            self.served.cluster.folder(),
            &words,
            &variables,
            DONE_WITHIN,
        )
        .await;
        assert_eq!(exit.status.code(), Some(status), "{line}: {exit:#?}");
        exit
    }

    /// Checks that a line ends with `status`, and that one of its outputs contains `part`.
    pub async fn says(&self, line: &str, status: i32, part: &str) {
        let exit = self.run(line, status).await;
        let has_part = exit.stdout.contains(part) || exit.stderr.contains(part);
        assert!(has_part, "{line}: no {part:?} in {exit:#?}");
    }

    /// Writes the output of a line to a file, and returns it without its line end.
    pub async fn save(&self, file: &str, line: &str) -> String {
        let output = self.run(line, 0).await.stdout;
        fs::write(self.served.cluster.folder().join(file), &output).expect("a written file");
        output.trim_end().to_owned()
    }

    /// Records a token such as `jobs write:jobs/`, and also writes it to the file of its name.
    pub async fn record(&self, description: &str) -> String {
        let name = description.split(' ').next().expect("a name");
        self.save(name, &format!("token create {description}"))
            .await
    }

    /// As [`Self::record`], for an offline token.
    pub async fn offline(&self, description: &str) -> String {
        self.record(&format!("{description} -secret secret")).await
    }

    /// Returns the output of `token list --json`.
    pub async fn list(&self) -> Value {
        serde_json::from_str(&self.run("token list --json", 0).await.stdout).expect("JSON")
    }

    /// Returns a client of a node's etcd API.
    #[must_use]
    pub fn etcd(&self, node: usize, token: &str) -> JsonClient {
        self.served.client(node).header("Authorization", token)
    }

    /// Writes a key through both ports of a node, which must agree on the verdict.
    pub async fn write(&self, node: usize, token: &str, key: &str) -> WriteVerdict {
        let put = Request::put(&format!("/api/keys/{key}"), "").token(token);
        let pair = json!({"key": encode(key.as_bytes())});
        let mut client = self.etcd(node, token);
        let (native, etcd) = tokio::join!(self.node(node).send(&put), client.send("kv/put", &pair));
        match (native.status, etcd.json()["code"].as_u64()) {
            (200 | 201, None) => WriteVerdict::Allowed,
            (403, Some(7)) => WriteVerdict::Forbidden,
            (401, Some(16)) => WriteVerdict::Unauthenticated,
            (503, Some(14)) => WriteVerdict::Unavailable,
            _ => panic!("the ports of node {node} disagree on `{key}`: {native:?}, {etcd:?}"),
        }
    }
}
