//! Conditions of a forced release and a revocation, and the events of both.

use conclave_tests::TestNode;
use conclave_tests::api::leases::{HOUR_MS, attach, grant};

use crate::answers::{Answers, RequestSpec};

const REQUESTS: &[RequestSpec] = &[
    ("DELETE /api/locks/c?force=true&token=1", "", ""),
    (
        "DELETE /api/locks/c?force=true&token={holder}",
        "Conclave-Client: ada",
        "",
    ),
    ("DELETE /api/leases/{lease}?key_count=x", "", ""),
    ("DELETE /api/leases/{lease}?key_count=2", "", ""),
    ("DELETE /api/leases/{lease}?key_count=1", "", ""),
];

pub(crate) async fn ask(node: &TestNode, answers: &mut Answers) {
    let lease = grant(node, HOUR_MS).await;
    attach(node, &lease, &["c"]).await;
    answers.keep("lease", &lease.into());
    let held = node.post("/api/locks/c", r#"{"ttl_ms":600000}"#).await;
    answers.keep("holder", &held.json()["token"]);
    answers.keep("granted", &held.expect_number("conclave-revision").into());
    answers.ask_all(node, REQUESTS).await;
    // With one event of each kind, `client` and `temporary` are not optional in the recorded shapes.
    let events = ("GET /api/events?prefix=c&since={granted}", "", "");
    drop(answers.listen(node, events, &["lock", "delete"]).await);
}
