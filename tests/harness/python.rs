//! Runs a Python script that uses the Python client against a secured cluster.

use std::fs;
use std::path::Path;
use std::time::Duration;

use tokio::process::Command;

use crate::cluster::conclave;
use crate::report::{measured, skipped};
use crate::secured::secret_at;
use crate::{Cluster, settings, tools};

const TIME_LIMIT: Duration = Duration::from_secs(180);

/// Runs `script`, a path below `tests/`, in the cluster's folder. Each line that it prints is
/// reported as a measurement.
///
/// The script's token may write and lock below `checks/` and `flags/`. Besides the client's
/// variables, it gets the program in `CONCLAVE`, and the leader's process id in `LEADER_PID`.
///
/// # Panics
///
/// The cluster is not secured, or the script fails or does not end in time.
pub async fn run(interpreter: &Path, script: &str, cluster: &Cluster) {
    let mut probe = Command::new(interpreter);
    probe.args([
        "-c",
        "import ssl, sys; sys.exit(sys.version_info < (3, 11))",
    ]);
    if !probe.output().await.is_ok_and(|it| it.status.success()) {
        return skipped("Python 3.11 is not installed");
    }

    let (folder, leader) = (cluster.folder(), cluster.leader().await);
    let secret = secret_at(&cluster[0].http_address()).expect("a secured cluster");
    let token = secret.token("create checks write:checks/ lock:checks/ write:flags/");
    let certificate = ["secret", "certificate", &tools::text(&secret.file)];
    let certificate = tools::run(folder, &certificate, 0).await.stdout;
    fs::write(folder.join("token"), token + "\n").expect("a writable folder");
    fs::write(folder.join("ca.pem"), certificate).expect("a writable folder");
    // The leader comes first, so that its kill hits the client.
    let mut addresses = cluster.addresses();
    addresses.rotate_left(leader);

    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let checkout = settings::other_clients().unwrap_or_else(|| tests.join(".."));
    let mut python = Command::new(interpreter);
    python
        .arg(tests.join(script))
        .current_dir(folder)
        .env("PYTHONPATH", checkout.join("client/python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("CONCLAVE", conclave())
        .env("CONCLAVE_ADDR", addresses.join(","))
        .env("CONCLAVE_TOKEN_FILE", folder.join("token"))
        .env("CONCLAVE_CACERT", folder.join("ca.pem"))
        .env("SECRET_FILE", &secret.file)
        .env("LEADER_PID", cluster[leader].process_id().to_string())
        .kill_on_drop(true);
    let output = tokio::time::timeout(TIME_LIMIT, python.output()).await;
    let output = output.unwrap_or_else(|_| panic!("{script} has not ended"));
    let output = output.expect("Python starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{script}:\n{errors}");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .for_each(measured);
}
