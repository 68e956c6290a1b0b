//! The address of an object or a prefix: `s3://BUCKET/KEY`.

use std::fmt;

use object_store::path::Path as ObjectPath;

const SCHEME: &str = "s3://";
const WRONG_FORM: &str = "the URL must have the form s3://BUCKET/PREFIX/";
const NAMES_SERVER: &str = "the URL must have the form s3://BUCKET/PREFIX/; the server's address belongs in AWS_ENDPOINT_URL";
const HAS_CREDENTIALS: &str =
    "the URL must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
const HAS_QUERY: &str = "the URL takes no query; set AWS_REGION and AWS_ENDPOINT_URL";
const WRONG_KEY: &str = "the URL's path must not begin with a space, or have a control character \
    or a part that is empty, `.` or `..`";

/// An object, or a prefix if the key is empty or ends in `/`. The key is literal: `%` is no escape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketUrl {
    pub(super) bucket: String,
    pub(super) key: String,
}

/// Returns true for the characters of buckets' and backups' names.
pub(super) const fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// Returns what follows `s3://`. A value from a file may end with a line break.
fn after_scheme(text: &str) -> Option<&str> {
    let (scheme, rest) = text.trim().split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(rest)
}

impl BucketUrl {
    pub fn has_scheme(text: &str) -> bool {
        after_scheme(text).is_some()
    }

    /// An error never quotes the text, which may contain a secret key.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.starts_with("http://") || text.starts_with("https://") {
            return Err(NAMES_SERVER);
        }
        let rest = after_scheme(text).ok_or(WRONG_FORM)?;
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        // A secret key may contain a slash.
        if bucket.contains('@') || (bucket.contains(':') && key.contains('@')) {
            return Err(HAS_CREDENTIALS);
        }
        if bucket.contains(':') {
            return Err(NAMES_SERVER);
        }
        if rest.contains('?') {
            return Err(HAS_QUERY);
        }
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric()) || !bucket.chars().all(is_plain)
        {
            return Err(WRONG_FORM);
        }
        if key.starts_with(['/', ' ']) || ObjectPath::parse(key).is_err() {
            return Err(WRONG_KEY);
        }
        Ok(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        })
    }

    pub fn is_prefix(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    pub fn into_prefix(mut self) -> Self {
        if !self.is_prefix() {
            self.key.push('/');
        }
        self
    }

    /// Returns the object with a plain name below this prefix.
    pub fn join(&self, name: &str) -> Self {
        Self {
            bucket: self.bucket.clone(),
            key: format!("{}{name}", self.key),
        }
    }

    pub(super) fn path(&self) -> ObjectPath {
        ObjectPath::parse(&self.key).expect("a checked key and a plain name are a valid path")
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.bucket, self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_needs_no_last_slash() {
        for (text, object) in [
            ("s3://acme", "s3://acme/x"),
            ("s3://acme/", "s3://acme/x"),
            ("s3://acme/prod", "s3://acme/prod/x"),
            ("S3://acme/Prod", "s3://acme/Prod/x"),
            (" s3://acme/prod/ \r\n", "s3://acme/prod/x"),
            ("s3://a.b/ü 1/me@2%/", "s3://a.b/ü 1/me@2%/x"),
        ] {
            let url = BucketUrl::parse(text).unwrap().into_prefix().join("x");
            assert_eq!(url.to_string(), object);
            assert!(!url.is_prefix());
            assert_eq!(url.path().to_string(), url.key);
        }
    }

    #[test]
    fn a_wrong_url_is_refused_with_its_cause() {
        for (text, error) in [
            ("", WRONG_FORM),
            ("acme/prod/", WRONG_FORM),
            ("https://acme/prod/", NAMES_SERVER),
            ("s3://", WRONG_FORM),
            ("s3://../prod/", WRONG_FORM),
            ("s3://minio:9000/acme/", NAMES_SERVER),
            ("s3://id:secret@acme/", HAS_CREDENTIALS),
            ("s3://id:sec/ret@acme/", HAS_CREDENTIALS),
            ("s3://acme/prod?region=x", HAS_QUERY),
            ("s3://acme//", WRONG_KEY),
            ("s3://acme/a//", WRONG_KEY),
            ("s3://acme/../other/", WRONG_KEY),
            ("s3://acme/prod\r/", WRONG_KEY),
        ] {
            assert_eq!(BucketUrl::parse(text), Err(error), "{text}");
        }
    }
}
