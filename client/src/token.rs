//! The name in an access token. Request ids belong to it, so all attempts of a write must have the same.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::HeaderValue;
use serde::Deserialize;

/// A token's name. It is empty without a token, and for one that Conclave has not made.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct TokenName {
    name: String,
}

impl TokenName {
    /// Reads the name from the header `Authorization`. Only a node can verify it.
    pub(crate) fn of(authorization: Option<&HeaderValue>) -> Self {
        authorization.and_then(Self::parse).unwrap_or_default()
    }

    fn parse(authorization: &HeaderValue) -> Option<Self> {
        let token = authorization
            .to_str()
            .ok()?
            .strip_prefix("Bearer conclave_")?;
        let (claims, _signature) = token.split_once('.')?;
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
    }
}
