//! The dashboard's files under `/ui/`, embedded in the program.
//!
//! Files with a hash in their name are cached forever; others are revalidated. A missing file is a
//! 404, but a path without an extension is a dashboard route and gets `index.html`. Nothing is
//! compressed at run time. The content security policy allows only the embedded scripts, and
//! connections only to this node and the other members.

use std::future::{Ready, ready};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Read as _;

use axum::{
    body::Body,
    extract::State,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use conclave_shared::ErrorCode;
use flate2::read::GzDecoder;
use http::{
    HeaderMap, HeaderValue, StatusCode, Uri,
    header::{
        ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
        ETAG, HeaderName, IF_NONE_MATCH, LOCATION, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
    },
};

use super::error::Failure;
use super::headers::names_tag;
use crate::serving::Edge;

/// Identifies the embedded dashboard build: a digest of its files.
pub const UI_BUILD: &str = EMBEDDED.build;

const PREFIX: &str = "/ui/";
const PAGE: &str = "index.html";
const FOREVER: &str = "public, max-age=31536000, immutable";
const REVALIDATE: &str = "no-cache";
const BROTLI: &str = "br";
const GZIP: &str = "gzip";
/// Size limit for the member addresses in the content security policy (CSP). The dashboard cannot
/// connect to members whose addresses do not fit.
const MEMBER_BYTES: usize = 4 << 10;
const OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");

static EMBEDDED_FILES: Embedded = EMBEDDED;
const EMBEDDED: Embedded = include!(concat!(env!("OUT_DIR"), "/dashboard_files.rs"));

/// A built dashboard.
#[derive(Debug)]
struct Embedded {
    build: &'static str,
    /// CSP source expressions for the page's inline scripts, each preceded by a space.
    script_hashes: &'static str,
    /// Sorted by name.
    files: &'static [Asset],
}

/// A file and its compressed copies.
#[derive(Debug)]
struct Asset {
    name: &'static str,
    /// Digest of the uncompressed content, hexadecimal.
    tag: &'static str,
    /// The uncompressed content; `None` if only compressed copies are embedded.
    identity: Option<&'static [u8]>,
    brotli: Option<&'static [u8]>,
    gzip: Option<&'static [u8]>,
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "axum passes extractors by value"
)]
pub(super) fn serve(State(edge): State<Edge>, uri: Uri, headers: HeaderMap) -> Ready<Response> {
    let members = edge
        .status()
        .map(|status| status.members)
        .unwrap_or_default();
    let members = sources(
        edge.scheme(),
        members.iter().map(|member| member.http.as_str()),
    );
    ready(EMBEDDED_FILES.answer(&uri, &headers, &members))
}

/// Returns CSP source expressions for the members, each preceded by a space.
fn sources<'a>(scheme: &str, addresses: impl Iterator<Item = &'a str>) -> String {
    let mut sources = String::new();
    for address in addresses.filter(|address| is_source(address)) {
        let source = format!(" {scheme}://{address}");
        if sources.len() + source.len() > MEMBER_BYTES {
            break;
        }
        sources.push_str(&source);
    }
    sources
}

/// Returns whether `host:port` is a valid CSP source. Member addresses are untrusted input, and the
/// CSP grammar does not allow IPv6 addresses.
fn is_source(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else {
        return false;
    };
    let is_label = |label: &str| {
        let mut bytes = label.bytes();
        !label.is_empty() && bytes.all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    let is_digits = port.bytes().all(|byte| byte.is_ascii_digit());
    is_digits && port.parse::<u16>().is_ok_and(|port| port > 0) && host.split('.').all(is_label)
}

impl Embedded {
    /// Serves a path below `/ui`. The router strips the body for HEAD. `members` are the other
    /// origins that the page may connect to.
    fn answer(&self, uri: &Uri, headers: &HeaderMap, members: &str) -> Response {
        let query = uri.query().map(|query| format!("?{query}"));
        let query = query.unwrap_or_default();
        let mut response = match uri.path().strip_prefix(PREFIX) {
            Some(name) => self.file_or_page(name, &query, headers, members),
            None => redirect(&format!("ui/{query}")),
        };
        self.guard(response.headers_mut(), members);
        response
    }

    fn file_or_page(
        &self,
        name: &str,
        query: &str,
        headers: &HeaderMap,
        members: &str,
    ) -> Response {
        if let Some(file) = self.find(name) {
            return file.answer(headers, members);
        }
        let last = name.rsplit('/').next().unwrap_or_default();
        if last.contains('.') {
            let detail = "the dashboard of this node has no such file";
            return Failure::new(ErrorCode::RouteNotFound, detail).into_response();
        }
        // The page loads its files by relative addresses, so it must be one segment below `ui/`.
        if let Some((screen, rest)) = name.split_once('/') {
            let up = "../".repeat(rest.split('/').count());
            return redirect(&format!("{up}{screen}{query}"));
        }
        let Some(page) = self.find(PAGE) else {
            let detail = "this node was built without a dashboard";
            return Failure::new(ErrorCode::RouteNotFound, detail).into_response();
        };
        page.answer(headers, members)
    }

    fn find(&self, name: &str) -> Option<&Asset> {
        let index = self
            .files
            .binary_search_by(|file| file.name.cmp(name))
            .ok()?;
        self.files.get(index)
    }

    /// Adds the security headers that every response below `/ui` carries.
    fn guard(&self, headers: &mut HeaderMap, members: &str) {
        let policy = format!(
            "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'{}; style-src 'self'; \
             img-src 'self' data:; font-src 'self'; connect-src 'self'{members}; \
             base-uri 'self'; form-action 'none'; frame-ancestors 'none'",
            self.script_hashes
        );
        if let Ok(policy) = HeaderValue::try_from(policy) {
            headers.insert(CONTENT_SECURITY_POLICY, policy);
        }
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
        headers.insert(OPENER_POLICY, HeaderValue::from_static("same-origin"));
    }
}

impl Asset {
    fn answer(&self, headers: &HeaderMap, members: &str) -> Response {
        let encoding = self.negotiate(headers);
        let version = self.version(members);
        let tag = encoding.map_or_else(
            || format!("\"{version}\""),
            |encoding| format!("\"{version}-{encoding}\""),
        );
        let known = names_tag(headers, &IF_NONE_MATCH, &tag);
        let body = if known {
            Bytes::new()
        } else {
            self.encoded_body(encoding)
        };
        let mut response = Response::new(Body::from(body));
        if known {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        }
        let cache = if is_hashed(self.name) {
            FOREVER
        } else {
            REVALIDATE
        };
        let answer = response.headers_mut();
        answer.insert(CACHE_CONTROL, HeaderValue::from_static(cache));
        answer.insert(VARY, HeaderValue::from_static("accept-encoding"));
        if let Ok(tag) = HeaderValue::try_from(tag) {
            answer.insert(ETAG, tag);
        }
        if !known {
            answer.insert(
                CONTENT_TYPE,
                HeaderValue::from_static(content_type(self.name)),
            );
            if let Some(encoding) = encoding {
                answer.insert(CONTENT_ENCODING, HeaderValue::from_static(encoding));
            }
        }
        response
    }

    /// Returns the version for the entity tag. For HTML it includes a hash of the member addresses,
    /// so a membership change invalidates the cached page and its CSP.
    fn version(&self, members: &str) -> String {
        if members.is_empty() || !self.name.ends_with(".html") {
            return self.tag.to_owned();
        }
        let mut hasher = DefaultHasher::new();
        members.hash(&mut hasher);
        format!("{}-{:016x}", self.tag, hasher.finish())
    }

    /// Picks the encoding of the smallest copy that the client accepts.
    fn negotiate(&self, headers: &HeaderMap) -> Option<&'static str> {
        let copies = [(BROTLI, self.brotli), (GZIP, self.gzip)];
        let mut usable = copies.into_iter().filter(|(_, copy)| copy.is_some());
        usable.find_map(|(encoding, _)| accepts(headers, encoding).then_some(encoding))
    }

    /// Returns the content in an encoding that this file has.
    fn encoded_body(&self, encoding: Option<&str>) -> Bytes {
        let stored = match encoding {
            Some(BROTLI) => self.brotli,
            Some(_) => self.gzip,
            None => self.identity,
        };
        stored.map_or_else(|| unpacked(self.gzip), Bytes::from_static)
    }
}

/// Decompresses a file for clients that accept no compression.
fn unpacked(gzip: Option<&[u8]>) -> Bytes {
    let mut content = Vec::new();
    let read = GzDecoder::new(gzip.unwrap_or_default()).read_to_end(&mut content);
    if let Err(error) = read {
        tracing::error!(%error, "cannot decompress a dashboard file: {error}");
    }
    content.into()
}

/// Returns whether the client accepts an encoding, by name or through `*`, with a non-zero weight.
fn accepts(headers: &HeaderMap, encoding: &str) -> bool {
    let offers = headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut any = false;
    for offer in offers.flat_map(|value| value.split(',')) {
        let (name, weight) = offer.split_once(';').unwrap_or((offer, ""));
        let weight = weight
            .trim()
            .strip_prefix("q=")
            .map_or(1.0, |q| q.parse().unwrap_or(0.0));
        match name.trim() {
            name if name.eq_ignore_ascii_case(encoding) => return weight > 0.0,
            "*" => any = weight > 0.0,
            _ => (),
        }
    }
    any
}

/// Returns whether a name contains a content hash: `name-0123456789abcdef.css`, optionally with
/// `_bg` after the hash. Fonts count too, because their names contain a version.
fn is_hashed(name: &str) -> bool {
    if name.ends_with(".woff2") {
        return true;
    }
    let stem = name
        .rsplit('/')
        .next()
        .unwrap_or(name)
        .split('.')
        .next()
        .unwrap_or_default();
    let digest = stem
        .trim_end_matches("_bg")
        .rsplit('-')
        .next()
        .unwrap_or_default();
    // Trunk leaves out leading zeros.
    (14..=16).contains(&digest.len()) && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns a file's media type. Browsers stream-compile Wasm only if it is `application/wasm`.
fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("wasm") => "application/wasm",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("woff2") => "font/woff2",
        Some("json" | "webmanifest") => "application/json",
        Some("txt") => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

/// `location` is relative, so that the path of a proxy is kept.
fn redirect(location: &str) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    if let Ok(location) = HeaderValue::try_from(location) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests {

    use super::*;

    static BUILT: Embedded = Embedded {
        build: "0123456789ab",
        script_hashes: " 'sha256-abc='",
        files: &[
            Asset {
                name: "app-0123456789abcdef_bg.wasm",
                tag: "aa",
                identity: Some(b"wasm"),
                brotli: Some(b"br"),
                gzip: Some(b"gz"),
            },
            Asset {
                name: "index.html",
                tag: "bb",
                identity: Some(b"page"),
                brotli: None,
                gzip: None,
            },
        ],
    };
    const WASM: &str = "/ui/app-0123456789abcdef_bg.wasm";

    fn get(embedded: &Embedded, path: &str, headers: &[(HeaderName, &'static str)]) -> Response {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.clone(), HeaderValue::from_static(value)))
            .collect();
        embedded.answer(&path.parse().unwrap(), &headers, "")
    }

    fn header(response: &Response, name: HeaderName) -> &str {
        response
            .headers()
            .get(name)
            .map_or("", |value| value.to_str().unwrap())
    }

    async fn body(response: Response) -> String {
        let bytes = axum::body::to_bytes(response.into_body(), 1 << 20)
            .await
            .unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn a_hashed_file_is_cached_for_ever_and_sent_in_the_best_encoding() {
        let best = get(&BUILT, WASM, &[(ACCEPT_ENCODING, "gzip, deflate, br")]);
        assert_eq!(header(&best, CACHE_CONTROL), FOREVER);
        assert_eq!(header(&best, CONTENT_TYPE), "application/wasm");
        assert_eq!(header(&best, CONTENT_ENCODING), "br");
        assert_eq!(header(&best, VARY), "accept-encoding");
        assert_eq!(body(best).await, "br");
    }

    #[tokio::test]
    async fn an_encoding_is_used_only_when_it_is_taken() {
        for (offer, encoding, sent) in [
            ("gzip", "gzip", "gz"),
            ("br;q=0, gzip;q=0.5", "gzip", "gz"),
            ("*", "br", "br"),
            ("*;q=0", "", "wasm"),
            ("identity", "", "wasm"),
            ("BR", "br", "br"),
        ] {
            let answer = get(&BUILT, WASM, &[(ACCEPT_ENCODING, offer)]);
            assert_eq!(header(&answer, CONTENT_ENCODING), encoding, "{offer}");
            assert_eq!(body(answer).await, sent, "{offer}");
        }
    }

    #[tokio::test]
    async fn the_page_is_revalidated_and_not_sent_twice() {
        let first = get(&BUILT, "/ui/", &[]);
        assert_eq!(header(&first, CACHE_CONTROL), REVALIDATE);
        assert_eq!(header(&first, ETAG), "\"bb\"");
        let again = get(&BUILT, "/ui/", &[(IF_NONE_MATCH, "W/\"x\", W/\"bb\"")]);
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(header(&again, CACHE_CONTROL), REVALIDATE);
        assert_eq!(body(again).await, "");
    }

    #[test]
    fn copies_in_different_encodings_have_different_tags() {
        let packed = get(&BUILT, WASM, &[(ACCEPT_ENCODING, "br")]);
        assert_eq!(header(&packed, ETAG), "\"aa-br\"");
        assert_eq!(header(&get(&BUILT, WASM, &[]), ETAG), "\"aa\"");
    }

    #[tokio::test]
    async fn a_page_of_the_dashboard_is_its_index() {
        for path in ["/ui/", "/ui/nodes"] {
            let page = get(&BUILT, path, &[]);
            assert_eq!(page.status(), StatusCode::OK, "{path}");
            assert_eq!(body(page).await, "page", "{path}");
        }
    }

    #[test]
    fn a_missing_file_is_not_found_and_never_a_page() {
        let missing = get(&BUILT, "/ui/app-ffffffffffffffff.js", &[]);
        assert_eq!(missing.status(), StatusCode::NOT_FOUND);
        assert_eq!(header(&missing, CONTENT_TYPE), "application/problem+json");
    }

    #[tokio::test]
    async fn the_routes_answer_head_with_the_length_and_without_the_body() {
        let request = http::Request::head("/ui/").body(Body::empty()).unwrap();
        let edge = Edge::new(crate::serving::HttpOptions::default(), "localhost:11000");
        let answer = tower::ServiceExt::oneshot(crate::http::service::service(edge), request)
            .await
            .unwrap()
            .map(Body::new);
        assert_eq!(answer.status(), StatusCode::OK);
        assert_ne!(header(&answer, http::header::CONTENT_LENGTH), "");
        assert_eq!(body(answer).await, "");
    }

    #[test]
    fn the_path_without_slash_moves_to_the_one_with() {
        let moved = get(&BUILT, "/ui", &[]);
        assert_eq!(moved.status(), StatusCode::PERMANENT_REDIRECT);
        assert_eq!(header(&moved, LOCATION), "ui/");
        let deep = get(&BUILT, "/ui/keys/a/?key=b", &[]);
        assert_eq!(header(&deep, LOCATION), "../../keys?key=b");
    }

    #[test]
    fn every_answer_carries_the_policy_of_this_build() {
        for path in ["/ui", "/ui/", "/ui/x.js", WASM] {
            let answer = get(&BUILT, path, &[]);
            let policy = header(&answer, CONTENT_SECURITY_POLICY);
            assert!(
                policy.contains("'wasm-unsafe-eval' 'sha256-abc='; "),
                "{policy}"
            );
            assert!(policy.contains("connect-src 'self';"), "{policy}");
            assert_eq!(header(&answer, X_CONTENT_TYPE_OPTIONS), "nosniff");
            assert_eq!(header(&answer, REFERRER_POLICY), "no-referrer");
            assert_eq!(header(&answer, OPENER_POLICY), "same-origin");
        }
    }

    #[test]
    fn a_page_may_ask_the_members_and_is_sent_again_when_they_change() {
        let page = |members: &str, known: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(IF_NONE_MATCH, known.parse().unwrap());
            BUILT.answer(&Uri::from_static("/ui/nodes"), &headers, members)
        };
        let two = sources("http", ["n1:1", "n2.example:2"].into_iter());
        let first = page(&two, "\"none\"");
        let policy = header(&first, CONTENT_SECURITY_POLICY);
        let expected = "connect-src 'self' http://n1:1 http://n2.example:2; base-uri";
        assert!(policy.contains(expected), "{policy}");
        let tag = header(&first, ETAG);
        let again = page(&two, tag);
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert!(header(&again, CONTENT_SECURITY_POLICY).contains(expected));
        let one = sources("http", ["n1:1"].into_iter());
        assert_eq!(page(&one, tag).status(), StatusCode::OK);
        let file = BUILT.answer(&Uri::from_static(WASM), &HeaderMap::new(), &two);
        assert_eq!(header(&file, ETAG), "\"aa\"", "same tag for any members");
    }

    #[test]
    fn only_plain_addresses_stand_in_a_policy() {
        let kept = ["localhost:11000", "127.0.0.1:80", "a-b_c.example:65535"];
        let dropped = [
            "",
            "h",
            "h:",
            ":1",
            "h:0",
            "h:65536",
            "h:+1",
            "[::1]:1",
            "a..b:1",
            "a b:1",
            "*:1",
            "*.example:1",
            "h:1 *",
            "h:1; script-src *",
            "h;:1",
            "h,x:1",
            "'none':1",
            "user@h:1",
            "h/x:1",
            "ü:1",
        ];
        for address in kept {
            assert_eq!(
                sources("http", [address].into_iter()),
                format!(" http://{address}")
            );
        }
        assert_eq!(sources("http", dropped.into_iter()), "");
        let many: Vec<_> = (1..2_000)
            .map(|n| format!("node{n}.example:11000"))
            .collect();
        let most = sources("http", many.iter().map(String::as_str)).len();
        assert!(most > MEMBER_BYTES - 100 && most <= MEMBER_BYTES, "{most}");
    }

    #[test]
    fn versions_and_digests_count_as_hashes() {
        assert!(is_hashed("tokens-302289a2e458dd3e.css"));
        assert!(is_hashed("conclave-ui-16947d4f75d30d25_bg.wasm"));
        assert!(is_hashed("fonts/red-hat-mono-v5.3.0.woff2"));
        assert!(!is_hashed("index.html"));
        assert!(!is_hashed("fonts/red-hat-mono-OFL.txt"));
    }

    #[tokio::test]
    async fn every_embedded_file_is_there_for_clients_that_take_no_encoding() {
        let files = EMBEDDED_FILES.files;
        assert!(files.is_sorted_by_key(|file| file.name));
        assert!(EMBEDDED_FILES.find(PAGE).is_some());
        for file in files {
            let answer = get(&EMBEDDED_FILES, &format!("/ui/{}", file.name), &[]);
            assert_eq!(header(&answer, CONTENT_ENCODING), "", "{}", file.name);
            let content = axum::body::to_bytes(answer.into_body(), 8 << 20).await;
            let content = content.unwrap();
            assert!(!content.is_empty(), "{}", file.name);
            if let Some(gzip) = file.gzip {
                assert_eq!(content, unpacked(Some(gzip)), "{}", file.name);
            }
        }
    }
}
