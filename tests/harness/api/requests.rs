//! Looks up and settles request ids.

use crate::cluster::RECOVERED_WITHIN;
use crate::http::assert_problem;
use crate::{Request, Response, TestNode, wait_for};

pub async fn look_up(node: &TestNode, id: &str) -> serde_json::Value {
    answered(node, Request::get(&format!("/api/requests/{id}"))).await
}

/// Settles a request id, retrying if the node has just lost its leader. The result is final.
pub async fn settle(node: &TestNode, id: &str) -> serde_json::Value {
    answered(node, Request::delete(&format!("/api/requests/{id}"))).await
}

pub async fn answered(node: &TestNode, request: Request) -> serde_json::Value {
    wait_for(&request.to_string(), RECOVERED_WITHIN, async || {
        let answer = node.send(&request).await;
        match answer.status {
            503 | 504 => Err(format!("{answer:?}")),
            _ => Ok(answer.expect_status(200).json()),
        }
    })
    .await
}

pub fn assert_withdrawn(answer: &Response, id: &str) {
    assert_problem(answer, 409, "request_withdrawn");
    assert_eq!(answer.json()["applied"], "no", "{answer:?}");
    assert_eq!(answer.expect_header("conclave-request-id"), id);
}
