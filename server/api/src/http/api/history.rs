//! Earlier versions of a key: listing them, and selecting one.

use axum::response::Response;
use conclave_base::runtime::clock;
use conclave_base::util::units;
use conclave_core::node::read::history::HistoryPoint;
use conclave_shared::{KeyHistory, KeyVersion, limits};
use conclave_state::Key;
use http::StatusCode;
use jiff::Timestamp;

use crate::gateway::ReadNeed;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::serving::Edge;

/// `GET /api/keys/{key}?history=true[&before=<rev>][&limit=]`: its changes, newest first.
pub(super) async fn history(
    edge: &Edge,
    key: &Key,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    let before = params.take_number("before")?;
    let limit = extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT);
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let node = edge
        .reader(ReadNeed::Keys(key.leading_text()), &options)
        .await?;
    let turn = edge.budget().page_turn().await?;
    let answer = node.versions(&options, key, before, limit).await?;
    let (versions, exists) = &answer.value;
    let oldest = Some(versions.oldest).filter(|oldest| *oldest > 1);
    if !exists && before.is_none() && versions.versions.is_empty() {
        return Err(render::key_not_found(key, answer.meta).with_history_start(oldest));
    }
    let shown = versions.versions.iter().map(|version| KeyVersion {
        revision: version.revision,
        wall_time_ms: version.wall_time_ms,
        change: version.kind.as_str().to_owned(),
        origin: version.origin.to_string(),
        client: version.client.as_deref().map(str::to_owned),
        record: version
            .record
            .as_ref()
            .map(|record| render::envelope(key, record, version.log_time_ms)),
    });
    let history = KeyHistory {
        key: key.to_string(),
        key_base64: key.base64(),
        revision: answer.meta.revision,
        versions: shown.collect(),
        more: versions.more,
        complete: oldest.is_none(),
        oldest,
    };
    let render = move || render::json_with_meta(StatusCode::OK, &history, &answer.meta);
    turn.render(render).await
}

/// Consumes `?revision=` or `?at=`, which select an earlier version.
pub(super) fn moment(params: &mut Params<'_>) -> Result<Option<HistoryPoint>, Failure> {
    let revision = params.take_number("revision")?;
    let at = params.take("at")?;
    match (revision, at) {
        (None, None) => Ok(None),
        (Some(revision), None) => Ok(Some(HistoryPoint::Revision(revision))),
        (None, Some(text)) => {
            let ms = time_or_age("at", &text).ok_or_else(|| {
                Failure::invalid(format!(
                    "`at` is `{text:.64}`; expected a time such as 2026-01-31T12:00:00Z, or an age such as 10m"
                ))
            })?;
            Ok(Some(HistoryPoint::WallTime(ms)))
        }
        (Some(_), Some(_)) => Err(Failure::invalid(
            "`revision` and `at` contradict each other; give one",
        )),
    }
}

/// Parses a time, or an age such as `10m` by this node's clock, into Unix milliseconds.
pub(super) fn time_or_age(name: &str, text: &str) -> Option<u64> {
    let ago = units::duration(text).map(|age| clock::wall_ms().saturating_sub(clock::millis(age)));
    ago.or_else(|| wall_time(name, text).ok())
}

/// Parses an RFC 3339 time into Unix milliseconds. Accepts a space for the offset's `+`, because
/// query decoding turns an unescaped `+` into a space.
pub(super) fn wall_time(name: &str, text: &str) -> Result<u64, Failure> {
    // Replace only the last space: `date --rfc-3339` also puts one between date and time.
    let parsed: Result<Timestamp, _> = text.parse().or_else(|_invalid| {
        let (time, offset) = text.rsplit_once(' ').unwrap_or_default();
        format!("{time}+{offset}").parse()
    });
    let ms = parsed.ok().map(|time| time.as_millisecond());
    ms.and_then(|ms| u64::try_from(ms).ok()).ok_or_else(|| {
        Failure::invalid(format!(
            "`{name}` is `{text}`; expected a time such as 2026-01-31T12:00:00Z"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_a_revision_or_a_time() {
        let moment = |query| moment(&mut Params::parse(Some(query)).unwrap());
        assert_eq!(moment("").unwrap(), None);
        assert_eq!(
            moment("revision=7").unwrap(),
            Some(HistoryPoint::Revision(7))
        );
        let time = Some(HistoryPoint::WallTime(1_767_225_600_500));
        assert_eq!(moment("at=2026-01-01T00:00:00.5Z").unwrap(), time);
        assert_eq!(moment("at=2026-01-01T01:00:00.5+01:00").unwrap(), time);
        assert_eq!(moment("at=2026-01-01T01:00:00.5%2B01:00").unwrap(), time);
        assert_eq!(moment("at=2026-01-01%2001:00:00.5%2B01:00").unwrap(), time);
        assert_eq!(moment("at=2026-01-01+01:00:00.5+01:00").unwrap(), time);
        assert_eq!(moment("at=2025-12-31%2019:00:00.5-05:00").unwrap(), time);
        for wrong in [
            "at=2026-01-01%2001:00:00",
            "revision=x",
            "revision=-1",
            "at=yesterday",
            "at=7",
            "at=2026-01-01",
            "at=1900-01-01T00:00:00Z",
            "revision=7&at=2026-01-01T00:00:00Z",
        ] {
            assert!(moment(wrong).is_err(), "{wrong}");
        }
    }
}
