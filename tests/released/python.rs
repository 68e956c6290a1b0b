//! Programs written for version 0.9.0 of the Python client. Add to them, but change no line.

use std::path::Path;

use conclave_tests::{Cluster, python};

#[tokio::test]
async fn the_python_client_keeps_its_names_and_results() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    for script in ["v0_8_names.py", "v0_8_results.py", "v0_9_names.py"] {
        let script = format!("released/python/{script}");
        python::run(Path::new("python3"), &script, &cluster).await;
    }
}
