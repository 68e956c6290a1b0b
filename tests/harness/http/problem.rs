//! Assertions for error responses (RFC 9457).

use crate::Response;

/// Asserts that a response is `application/problem+json` with the given status and error code.
///
/// # Panics
///
/// The response does not match, or lacks a required field.
pub fn assert_problem(response: &Response, status: u16, code: &str) {
    assert_eq!(response.status, status, "{response:?}");
    assert_is_problem(response);
    assert_eq!(response.json()["code"], code, "{response:?}");
}

/// Asserts that an error response is well-formed, whatever its status and code.
///
/// # Panics
///
/// The response is not an error, or lacks a required field.
pub fn assert_is_problem(response: &Response) {
    let content_type = response.header("content-type").unwrap_or_default();
    assert!(
        content_type.starts_with("application/problem+json"),
        "{response:?}"
    );
    let body = response.json();
    for member in ["type", "title", "detail", "code", "applied"] {
        let text = body[member].as_str().unwrap_or_default();
        assert!(!text.is_empty(), "no `{member}` in {response:?}");
    }
    assert_eq!(body["status"], response.status, "{response:?}");
    let applied = body["applied"].as_str().unwrap_or_default();
    assert!(matches!(applied, "no" | "unknown" | "yes"), "{response:?}");
    if matches!(response.status, 429 | 503) {
        let after = response.expect_number("retry-after");
        assert!((1..=60).contains(&after), "{response:?}");
    }
}
