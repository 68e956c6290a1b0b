//! Asks the serving node for its status while the page has no event stream.

use conclave_shared::{ClusterStatus, ErrorCode, NodeStatus, verdict::HealthVerdict};

use super::http::FetchRequest;
use crate::model::{
    failure::ApiError,
    live::diagnosis::{of_dataless, of_starting, serves_data},
};

/// What a request for the status has found.
pub(super) enum NodeCondition {
    /// The node serves data.
    Serving(Box<NodeStatus>),
    /// The node responds, but serves no data.
    Dataless(HealthVerdict),
    /// There was no response, or none that explains anything.
    Unknown,
}

pub(super) async fn ask_node() -> NodeCondition {
    match FetchRequest::get("/api/status").json::<NodeStatus>().await {
        Ok(status) if serves_data(&status) => NodeCondition::Serving(Box::new(status)),
        Ok(status) => {
            match FetchRequest::get("/api/cluster")
                .json::<ClusterStatus>()
                .await
            {
                Ok(cluster) => NodeCondition::Dataless(of_dataless(&status, &cluster)),
                Err(_) => NodeCondition::Unknown,
            }
        }
        Err(ApiError::Refused {
            problem: Some(problem),
            ..
        }) if problem.code == ErrorCode::Starting => {
            NodeCondition::Dataless(of_starting(problem.cause, &problem.detail))
        }
        Err(_) => NodeCondition::Unknown,
    }
}
