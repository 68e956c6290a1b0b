//! Request ids belong to a token's name, so a write is repeated only under that name.

use conclave_client::{Conclave, ErrorKind};
use conclave_tests::Cluster;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{run, text};
use tokio::net::TcpListener;

#[tokio::test]
async fn a_write_with_an_open_attempt_is_not_repeated_under_another_name() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let address = cluster[0].http_address();
    let secret = secret_at(&address).unwrap();
    let certificate = ["secret", "certificate", &text(&secret.file)];
    let pem = run(cluster.folder(), &certificate, 0).await.stdout;
    let refused = format!("{}AAAA", secret.token("create old write:").trim());
    let client = |addresses: &str, next_name: &str| {
        let next = secret.token(&format!("create {next_name} write:"));
        let builder = Conclave::builder(addresses).certificates(pem.clone());
        let builder = builder
            .token(&refused)
            .token_source(move || Some(next.clone()));
        builder.build().unwrap()
    };
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent_first = format!("{},{address}", silent.local_addr().unwrap());

    let (renamed, renewed, renamed_at_once) = tokio::join!(
        client(&silent_first, "new").increment("renamed", 1).send(),
        client(&silent_first, "old").increment("renewed", 1).send(),
        client(&address, "new").increment("at-once", 1).send(),
    );
    assert_eq!(renamed.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    cluster[0].get("/api/keys/renamed").await.expect_status(404);
    assert_eq!(renewed.unwrap().value, 1);
    assert_eq!(renamed_at_once.unwrap().value, 1);
}
