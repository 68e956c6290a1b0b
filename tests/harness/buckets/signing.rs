//! Signs the harness's own requests to a bucket, with AWS Signature Version 4. Shares no code with
//! the server's client.

use jiff::Timestamp;
use ring::{digest, hmac};

use super::{ACCESS_KEY, REGION, SECRET_KEY};
use crate::Request;

/// Percent-encodes a query's value or one segment of a path, as signatures need it.
pub(super) fn encode(text: &str) -> String {
    let encoded = text.bytes().map(|byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    });
    encoded.collect()
}

/// Adds the headers of a signature. The request's own headers must have names in lower case.
pub(super) fn sign(request: Request, host: &str) -> Request {
    let time = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{REGION}/s3/aws4_request", &time[..8]);
    let body = sha256(&request.body);
    let request = request
        .header("x-amz-content-sha256", &body)
        .header("x-amz-date", &time);

    let mut headers = request.headers.clone();
    headers.push(("host".to_owned(), host.to_owned()));
    headers.sort();
    let names = Vec::from_iter(headers.iter().map(|(name, _)| name.as_str())).join(";");
    let lines = headers
        .iter()
        .map(|(name, value)| format!("{name}:{value}\n"));
    let lines = Vec::from_iter(lines).concat();
    let (method, target) = (&request.method, request.target.as_str());
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let query = sorted(query);
    let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body}");

    let digest = sha256(canonical.as_bytes());
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
    let mut key = format!("AWS4{SECRET_KEY}").into_bytes();
    for part in scope.split('/').chain([text.as_str()]) {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes());
        key = tag.as_ref().to_vec();
    }
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={}",
        hex(&key)
    );
    request.header("Authorization", &authorization)
}

fn sorted(query: &str) -> String {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let mut pairs = Vec::from_iter(pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))));
    pairs.sort_unstable();
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={value}"));
    Vec::from_iter(pairs).join("&")
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}
