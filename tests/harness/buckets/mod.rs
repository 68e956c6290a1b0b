//! Real S3 servers for the tests of backups, and a [proxy](BucketProxy) that adds faults.
//!
//! A server moves its test into a [`PrivateNetwork`], so neither the server nor a node or command
//! that starts after it can reach another host.

mod proxy;
mod signing;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::cluster::process::Process;
use crate::faults::far_host;
use crate::faults::private_network::PrivateNetwork;
use crate::report::skipped;
use crate::{Client, Ports, Request, Response, settings, wait_for};

pub use proxy::{BucketCall, BucketFault, BucketProxy};
use signing::{encode, sign};

pub const BUCKET: &str = "acme";
pub const ACCESS_KEY: &str = "test-access-key";
pub const SECRET_KEY: &str = "test-secret-key";
const REGION: &str = "us-east-1";
/// Time allowed for a server's start, on a busy machine.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// Returns the variables with which a node or a command uses the server at `endpoint`. A variable
/// that is added to them replaces an earlier one of its name.
#[must_use]
pub fn variables(endpoint: &str) -> Vec<(&str, &str)> {
    vec![
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_REGION", REGION),
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
    ]
}

/// A running server, at first without a bucket. Its methods panic if it refuses a request.
#[derive(Debug)]
pub struct BucketServer {
    process: Process,
    command: Command,
    address: String,
    endpoint: String,
    folder: TempDir,
    _network: PrivateNetwork,
}

impl BucketServer {
    /// Starts `MinIO`. Returns `None` after it has reported the test as skipped.
    pub async fn minio() -> Option<Self> {
        let mut server = Self::prepare(settings::MINIO)?;
        server
            .command
            .args(["server", "--quiet", "--certs-dir=certificates"])
            .args(["--address", &server.address, "data"])
            .envs([
                ("MINIO_ROOT_USER", ACCESS_KEY),
                ("MINIO_ROOT_PASSWORD", SECRET_KEY),
                ("MINIO_SITE_REGION", REGION),
                ("MINIO_UPDATE", "off"),
                ("MINIO_BROWSER", "off"),
            ]);
        server.start().await;
        Some(server)
    }

    /// Starts `SeaweedFS`. Returns `None` after it has reported the test as skipped.
    pub async fn seaweedfs() -> Option<Self> {
        let mut server = Self::prepare(settings::SEAWEEDFS)?;
        let users = json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        fs::write(server.folder.path().join("users.json"), users.to_string()).expect("a file");
        let (_, port) = server.address.split_once(':').expect("a port");
        // Unix sockets in /tmp are named after these ports, so no other server may have the same.
        let ports = ["master", "volume", "filer"];
        let ports = ports.map(|part| format!("-{part}.port={}", Ports::reserve().http));
        server
            .command
            .args(["server", "-dir=data", "-ip=127.0.0.1", "-volume.max=30"])
            .args(["-master.telemetry=false", "-master.volumeSizeLimitMB=64"])
            .args(["-s3", "-s3.config=users.json", &format!("-s3.port={port}")])
            .args(ports);
        server.start().await;
        Some(server)
    }

    fn prepare(variable: &str) -> Option<Self> {
        let Some(program) = settings::program(variable) else {
            skipped(&format!(
                "needs {variable}, which `cargo xtask` sets if micromamba is installed"
            ));
            return None;
        };
        if let Some(what) = far_host::missing() {
            skipped(&format!("a private network needs {what}"));
            return None;
        }
        let network = PrivateNetwork::enter();
        let folder = TempDir::with_prefix("conclave-bucket-").expect("a temporary folder");
        fs::create_dir(folder.path().join("data")).expect("a folder");
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("HOME", folder.path())
            .current_dir(folder.path())
            .stdin(Stdio::null());
        let address = format!("127.0.0.1:{}", Ports::reserve().http);
        Some(Self {
            process: Process::new("the bucket's server", folder.path()),
            command,
            endpoint: format!("http://{address}"),
            address,
            folder,
            _network: network,
        })
    }

    async fn start(&mut self) {
        self.process.spawn(&mut self.command);
        wait_for("the bucket's server is ready", READY_WITHIN, async || {
            assert_eq!(self.process.exited(), None, "the bucket's server ended");
            match self.try_send(Request::get("/")).await? {
                response if response.status == 200 => Ok(()),
                response => Err(format!("{response:?}")),
            }
        })
        .await;
    }

    /// Restarts `MinIO` with a certificate of a new authority, and returns the authority's file.
    /// The harness's own requests fail from then on.
    pub async fn restart_with_tls(&mut self) -> PathBuf {
        self.process.kill();
        let folder = self.folder.path().join("certificates");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/buckets/certificates.sh");
        let made = Command::new("bash")
            .arg(script)
            .arg(&folder)
            .arg("IP:127.0.0.1")
            .output()
            .expect("bash starts");
        assert!(made.status.success(), "{made:?}");
        self.process.spawn(&mut self.command);
        self.endpoint = format!("https://{}", self.address);
        wait_for("the bucket's server listens", READY_WITHIN, async || {
            let connected = TcpStream::connect(&self.address).await;
            connected.map(drop).map_err(|error| error.to_string())
        })
        .await;
        folder.join("authority.pem")
    }

    /// Returns the value for `AWS_ENDPOINT_URL`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    async fn try_send(&self, request: Request) -> Result<Response, String> {
        let request = sign(request, &self.address);
        let sent = Client::new(self.address.as_str()).send(&request).await;
        sent.map_err(|failure| failure.to_string())
    }

    /// Signs and sends a request, and expects the status 200.
    pub async fn send(&self, request: Request) -> Response {
        let response = self.try_send(request).await;
        response.expect("a response").expect_status(200)
    }

    /// Creates [`BUCKET`], which must not exist.
    pub async fn create_bucket(&self) {
        self.send(Request::put(&format!("/{BUCKET}"), "")).await;
    }

    /// Stores an object. Like S3 clients, it repeats the request after the status 500, which
    /// `SeaweedFS` sends while it creates its first volumes.
    pub async fn put(&self, name: &str, bytes: &[u8]) {
        let response = wait_for("the object is stored", READY_WITHIN, async || {
            let response = self.try_send(Request::put(&path_of(name), bytes)).await;
            match response.expect("a response") {
                response if response.status == 500 => Err(format!("{response:?}")),
                response => Ok(response),
            }
        });
        response.await.expect_status(200);
    }

    pub async fn get(&self, name: &str) -> Vec<u8> {
        self.send(Request::get(&path_of(name))).await.body
    }

    /// Returns the sorted names of all objects that begin with `prefix`.
    pub async fn names(&self, prefix: &str) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        loop {
            let mut target = format!("/{BUCKET}?list-type=2&prefix={}", encode(prefix));
            if let Some(last) = names.last() {
                target += &format!("&start-after={}", encode(last));
            }
            let page = self.send(Request::get(&target)).await.text();
            let keys = page.split("<Key>").skip(1);
            let keys = keys.filter_map(|rest| rest.split_once("</Key>"));
            names.extend(keys.map(|(key, _)| key.replace("&#x9;", "\t")));
            if !page.contains("<IsTruncated>true") {
                return names;
            }
        }
    }
}

fn path_of(name: &str) -> String {
    let segments = Vec::from_iter(name.split('/').map(encode));
    format!("/{BUCKET}/{}", segments.join("/"))
}

impl Drop for BucketServer {
    #[expect(clippy::print_stderr, reason = "the report of a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprint!("{}", self.process.log_tail());
        }
    }
}
