//! The conditions of a request: `If-Match` and `If-None-Match` (RFC 9110 §13.1), and etcd's and
//! Consul's parameters.

use bytes::Bytes;
use conclave_core::node::RevisionList;
use conclave_shared::etag::revision;
use conclave_state::KeyCondition;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName};

use super::params::Params;
use crate::http::error::Failure;

/// Maximum number of entity tags in one header of a write.
const MAX_TAGS: usize = 64;

/// Takes the condition of a write from its headers (RFC 9110 §13.1) and parameters.
///
/// # Errors
///
/// 400 when two conditions contradict each other, or a condition can never be met.
pub(crate) fn of_write(
    headers: &HeaderMap,
    params: &mut Params<'_>,
) -> Result<(KeyCondition, Option<RevisionList>), Failure> {
    let mut builder = ConditionBuilder::default();
    let (mut one_of, mut none_of) = (None, Vec::new());
    match Tags::of_write(headers, &IF_MATCH)? {
        None => {}
        Some(Tags::Any) => builder.exists(true)?,
        Some(Tags::Revisions(list)) => one_of = Some(list),
    }
    match Tags::of_write(headers, &IF_NONE_MATCH)? {
        None => {}
        Some(Tags::Any) => builder.exists(false)?,
        Some(Tags::Revisions(list)) => none_of = list,
    }
    match params.take_number("cas")? {
        None => {}
        Some(0) => builder.exists(false)?,
        Some(revision) => builder.revision(revision)?,
    }
    if let Some(exists) = params.take("prevExist")? {
        match &*exists {
            "true" => builder.exists(true)?,
            "false" => builder.exists(false)?,
            other => {
                let detail = format!("`prevExist` is `{other}`; expected true or false");
                return Err(Failure::invalid(detail));
            }
        }
    }
    if let Some(revision) = params.take_number("prevIndex")? {
        builder.revision(revision)?;
    }
    if let Some(value) = params.take("prevValue")? {
        builder.0.value = Some(Bytes::from(value.into_owned()));
    }
    let list = builder.lists(one_of, none_of)?;
    Ok((builder.finish()?, list))
}

/// Refuses conditions where a route cannot honour them: ignoring one could overwrite data.
pub(crate) fn refuse(headers: &HeaderMap, params: &mut Params<'_>) -> Result<(), Failure> {
    if of_write(headers, params)? == (KeyCondition::default(), None) {
        return Ok(());
    }
    Err(Failure::invalid("this request takes no condition"))
}

#[derive(Default)]
struct ConditionBuilder(KeyCondition);

impl ConditionBuilder {
    fn exists(&mut self, exists: bool) -> Result<(), Failure> {
        match self.0.exists.replace(exists) {
            Some(other) if other != exists => Err(contradiction()),
            _ => Ok(()),
        }
    }

    fn revision(&mut self, revision: u64) -> Result<(), Failure> {
        match self.0.mod_revision.replace(revision) {
            Some(other) if other != revision => Err(contradiction()),
            _ => Ok(()),
        }
    }

    /// Adds the revisions of `If-Match` (`one_of`) and `If-None-Match` (`none_of`). Returns them as
    /// a list if a single expected revision cannot express them.
    fn lists(
        &mut self,
        one_of: Option<Vec<u64>>,
        none_of: Vec<u64>,
    ) -> Result<Option<RevisionList>, Failure> {
        let exact = self.0.mod_revision;
        let Some(mut allowed) = one_of.or_else(|| exact.map(|revision| vec![revision])) else {
            return Ok((!none_of.is_empty()).then_some(RevisionList::NoneOf(none_of)));
        };
        allowed.retain(|revision| {
            !none_of.contains(revision) && exact.is_none_or(|exact| exact == *revision)
        });
        match allowed[..] {
            [] => Err(contradiction()),
            [revision] => self.revision(revision).map(|()| None),
            _ => self
                .exists(true)
                .map(|()| Some(RevisionList::OneOf(allowed))),
        }
    }

    fn finish(self) -> Result<KeyCondition, Failure> {
        let Self(condition) = self;
        let needs_record = condition.mod_revision.is_some() || condition.value.is_some();
        if condition.exists == Some(false) && needs_record {
            return Err(contradiction());
        }
        Ok(condition)
    }
}

fn contradiction() -> Failure {
    Failure::invalid("the conditions of this request contradict each other")
}

/// The content of `If-Match` or `If-None-Match`.
enum Tags {
    Any,
    Revisions(Vec<u64>),
}

impl Tags {
    fn of_write(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Failure> {
        if !headers.contains_key(name) {
            return Ok(None);
        }
        let tags: Vec<_> = tags(headers, name).collect();
        if tags == ["*"] {
            return Ok(Some(Self::Any));
        }
        let revisions: Vec<_> = tags.iter().copied().filter_map(revision).collect();
        if revisions.is_empty() || tags.len() > MAX_TAGS || tags.contains(&"*") {
            let tags = tags.join(", ");
            return Err(Failure::invalid(format!(
                "header `{name}` is `{tags}`; expected `*`, or up to {MAX_TAGS} revisions such as \"7\""
            )));
        }
        Ok(Some(Self::Revisions(revisions)))
    }
}

/// Returns true when the conditional header `name` contains the revision `current` or `*`.
pub(crate) fn names_revision(headers: &HeaderMap, name: &HeaderName, current: u64) -> bool {
    tags(headers, name).any(|tag| tag == "*" || revision(tag) == Some(current))
}

fn tags<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h str> + use<'h> {
    let lines = headers
        .get_all(name)
        .into_iter()
        .filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition_of(pairs: &[(&'static str, &str)], query: &str) -> Result<KeyCondition, Failure> {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, value.parse().unwrap());
        }
        Ok(of_write(&headers, &mut Params::parse(Some(query))?)?.0)
    }

    #[test]
    fn conditions_come_from_headers_and_parameters() {
        let exists = |is| KeyCondition {
            exists: Some(is),
            ..KeyCondition::default()
        };
        let revision = |n| KeyCondition {
            mod_revision: Some(n),
            ..KeyCondition::default()
        };
        assert!(condition_of(&[], "").unwrap().is_empty());
        assert_eq!(
            condition_of(&[("if-match", "\"7\"")], "").unwrap(),
            revision(7)
        );
        assert_eq!(
            condition_of(&[("if-match", "7")], "cas=7&prevIndex=7").unwrap(),
            revision(7)
        );
        assert_eq!(
            condition_of(&[("if-match", "*")], "").unwrap(),
            exists(true)
        );
        assert_eq!(
            condition_of(&[("if-none-match", "*")], "cas=0").unwrap(),
            exists(false)
        );
        assert_eq!(condition_of(&[], "prevExist=true").unwrap(), exists(true));
        let value = condition_of(&[], "prevValue=a%20b").unwrap().value;
        assert_eq!(value.as_deref(), Some(&b"a b"[..]));
    }

    #[test]
    fn contradicting_conditions_are_refused() {
        for query in [
            "cas=0&prevIndex=7",
            "cas=1&prevIndex=2",
            "cas=0&prevValue=",
            "prevExist",
        ] {
            assert!(condition_of(&[], query).is_err(), "{query}");
        }
        let both = [("if-match", "*"), ("if-none-match", "*")];
        assert!(condition_of(&both, "").is_err());
        assert!(condition_of(&[("if-match", "\"1\", \"2\"")], "cas=3").is_err());
        for tag in ["\"a\"", "\"7-8\"", "", "\"", "\"7", "*, 7"] {
            assert!(condition_of(&[("if-match", tag)], "").is_err(), "{tag}");
        }
        assert!(condition_of(&[("if-none-match", "\"7\"")], "cas=7").is_err());
    }
}
