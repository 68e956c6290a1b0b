//! Reads of one key. See `list` for listings.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_state::Key;
use http::{HeaderMap, StatusCode};

use crate::gateway::ReadNeed;
use crate::http::api::{KEYS, history, list};
use crate::http::compat::tansu;
use crate::http::error::Failure;
use crate::http::render::{self, ListDetail, envelope_ref};
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::serving::Edge;

/// `GET|HEAD /api/keys/{key}`, or `?key=`. Lists keys if no key is given.
pub(crate) async fn read(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let uri = request.uri();
    let mut params = Params::parse(uri.query())?;
    let key = extract::native_key(uri.path(), KEYS, &mut params)?;
    match key {
        Some(key) if params.is_on("stream")? => {
            tansu::stream(&edge, request.headers(), &key, params).await
        }
        Some(key) => read_key(&edge, request.headers(), &key, params).await,
        None => list::list(&edge, request.headers(), params).await,
    }
}

async fn read_key(
    edge: &Edge,
    headers: &HeaderMap,
    key: &Key,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    if params.is_on("history")? {
        return history::history(edge, key, params).await;
    }
    let moment = history::moment(&mut params)?;
    let shape = ReadFormat::parse(&mut params)?;
    if shape == ReadFormat::Children {
        if moment.is_some() {
            return Err(Failure::invalid(
                "`children=true` cannot be combined with `revision` or `at`",
            ));
        }
        return list::children(edge, key, params).await;
    }
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let answer = match moment {
        None => {
            edge.reader(ReadNeed::Keys(key.leading_text()), &options)
                .await?
                .get(&options, key)
                .await?
        }
        Some(point) => {
            edge.reader(ReadNeed::Keys(key.leading_text()), &options)
                .await?
                .get_historical(&options, key, point)
                .await?
        }
    };
    let Some(record) = answer.value else {
        return Err(render::key_not_found(key, answer.meta));
    };
    if let Some(unmet) = render::unmet(headers, key, &record, &answer.meta) {
        return unmet;
    }
    if shape == ReadFormat::Raw {
        return Ok(render::raw_value(&record, &answer.meta));
    }
    let envelope = envelope_ref(key, &record, ListDetail::Values, answer.meta.log_time_ms);
    render::json_with_stamps(StatusCode::OK, &envelope, &answer.meta, record.stamps())
}

/// The response format for a read of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadFormat {
    Raw,
    Envelope,
    Children,
}

impl ReadFormat {
    fn parse(params: &mut Params<'_>) -> Result<Self, Failure> {
        let format = params.take("format")?;
        let is_children = params.is_on("children")?;
        match (format.as_deref(), is_children) {
            (None | Some("raw"), false) => Ok(Self::Raw),
            (Some("json"), false) => Ok(Self::Envelope),
            (None | Some("json"), true) => Ok(Self::Children),
            (Some("raw"), true) => Err(Failure::invalid("`children=true` returns only JSON")),
            (Some(other), _) => Err(Failure::invalid(format!(
                "`format` is `{other}`; expected raw or json"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shape_of_an_answer_is_asked_for_by_name() {
        let shape = |query| ReadFormat::parse(&mut Params::parse(Some(query)).unwrap());
        assert_eq!(shape("").unwrap(), ReadFormat::Raw);
        assert_eq!(shape("format=json").unwrap(), ReadFormat::Envelope);
        assert_eq!(shape("children").unwrap(), ReadFormat::Children);
        for query in ["format=xml", "format=raw&children=true"] {
            assert!(shape(query).is_err(), "{query}");
        }
    }
}
