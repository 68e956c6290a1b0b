//! The step of an erasure that rewrites the files of the multi-master keys.

use conclave_api::multi::Multi;
use conclave_core::node::{MultiEraser, Node};

use crate::backup::current_multi;

pub(super) fn eraser(multi: Multi) -> MultiEraser {
    Box::new(move |node| Box::pin(erase(node, multi.clone())))
}

async fn erase(node: Node, multi: Multi) -> Result<(), String> {
    // A delete does not travel through Raft, so it can arrive after the erasure that followed it.
    current_multi(&node, &multi).await?;
    if multi.compact().await {
        return Ok(());
    }
    Err("it cannot rewrite its multi-master files yet; check the free disk space".to_owned())
}
