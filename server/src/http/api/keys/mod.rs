//! One key: `/api/keys/{key}`.

mod read;
mod write;

pub(crate) use read::read;
pub(crate) use write::{delete, put};

use crate::gateway::ReadNeed;
use crate::http::error::Failure;
use crate::serving::Edge;
use crate::state::Key;

/// Refuses to read a key with a leading slash while the cluster's data format has no such keys.
async fn check_leading_slash(edge: &Edge, key: &Key) -> Result<(), Failure> {
    if key.has_leading_slash() {
        Box::pin(
            edge.local_reader(ReadNeed::Keys(key.leading_text()))?
                .allow_leading_slash(),
        )
        .await?;
    }
    Ok(())
}
