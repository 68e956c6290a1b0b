//! Judges whether the revision of a known `--id` is the result of a rollback.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_base::util::units;
use conclave_client::Conclave;
use conclave_shared::api::events::KeyChange;

use super::known_id::{IdVerdict, changed_by};
use super::plan_flags::PlanFlags;
use super::reading::differing_keys;
use super::revisions::KeyEventPage;
use crate::terminal::wall_time;
use crate::tool::{Status, ToolError};

/// The time allowed between the preview of a rollback and its write.
const MAX_PREVIEW_AGE: Duration = Duration::from_secs(20);

/// Judges `rollback FOLDER --to WHEN`.
pub(super) async fn of_folder(
    flags: &PlanFlags,
    cluster: &Conclave,
    (folder, when): (&str, &str),
    revision: u64,
) -> Result<IdVerdict, ToolError> {
    let since = |when: &str| differing_keys(cluster.diff(folder, when).to(revision));
    let (to, differing) = since(when).await?;
    let age = units::duration(if when == "now" { "0s" } else { when });
    let Some(age) = age.filter(|_| !differing.is_empty()) else {
        return Ok(IdVerdict::fits_if(differing.is_empty()));
    };
    // For the first run, an age meant an earlier time.
    if let Some(last) = last_change(cluster, folder, revision).await?
        && (last.revision == revision || flags.parts)
    {
        let [earliest, latest] = [age.saturating_add(MAX_PREVIEW_AGE), age]
            .map(|age| last.wall_time_ms.saturating_sub(clock::millis(age)));
        let (first_to, differing) = since(&wall_time(latest)).await?;
        if differing.is_empty() {
            return Ok(IdVerdict::Fits);
        }
        let before = last_change(cluster, folder, first_to).await?;
        if before.is_some_and(|it| flags.parts || it.wall_time_ms >= earliest) {
            return Ok(IdVerdict::Unclear);
        }
    }
    // An empty plan has no revision of its own, so its time is not known.
    Ok(if to >= revision {
        IdVerdict::Unclear
    } else {
        IdVerdict::Differs
    })
}

async fn last_change(
    cluster: &Conclave,
    folder: &str,
    upto: u64,
) -> Result<Option<KeyChange>, ToolError> {
    let first = cluster.request("GET", "/api/history?types=put,delete&limit=1");
    let first = first.query("prefix", folder).query("min_revision", upto);
    let mut before = (upto + 1).to_string();
    loop {
        let response = first.clone().query("before", before).send().await?;
        let mut page: KeyEventPage<KeyChange> = response.json()?;
        match (page.events.pop(), page.next) {
            (None, Some(next)) => before = next,
            (last, _) => return Ok(last),
        }
    }
}

/// Judges `rollback --revision UNDONE`.
pub(super) async fn of_revision(
    cluster: &Conclave,
    undone: u64,
    revision: u64,
) -> Result<IdVerdict, ToolError> {
    if revision < undone {
        return Ok(IdVerdict::Differs);
    }
    // While the keys have no later changes, a preview shows what is left to take back.
    match cluster.rollback_revision(undone).part(None).preview().await {
        Err(error) if error.code() == Some("condition_failed") => {}
        preview => return Ok(IdVerdict::fits_if(preview?.parts == 0)),
    }
    let keys = match changed_by(cluster, "", undone).await {
        Err(error) if error.status == Status::Denied => return Ok(IdVerdict::Unclear),
        keys => keys?,
    };
    let diff = cluster.diff("", undone.saturating_sub(1)).to(revision);
    Ok(IdVerdict::fits_if(
        differing_keys(diff).await?.1.is_disjoint(&keys),
    ))
}
