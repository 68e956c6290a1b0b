//! Requests and responses as they are on the wire.

use std::fmt;

use serde_json::Value;

/// An HTTP request. The client adds only `Host`, `Content-Length` and, for a secured node,
/// `Authorization`.
#[derive(Debug, Clone)]
pub struct Request {
    pub method: String,
    /// Path and query, already encoded.
    pub target: String,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Request {
    /// Makes a request without headers and body.
    #[must_use]
    pub fn new(method: &str, target: &str) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            headers: Vec::new(),
            body: Vec::new(),
        }
    }

    /// Makes a `GET`.
    #[must_use]
    pub fn get(target: &str) -> Self {
        Self::new("GET", target)
    }

    /// Makes a `PUT` with a body.
    #[must_use]
    pub fn put(target: &str, body: impl Into<Vec<u8>>) -> Self {
        Self::new("PUT", target).body(body)
    }

    /// Makes a `POST` with a body.
    #[must_use]
    pub fn post(target: &str, body: impl Into<Vec<u8>>) -> Self {
        Self::new("POST", target).body(body)
    }

    /// Makes a `DELETE`.
    #[must_use]
    pub fn delete(target: &str) -> Self {
        Self::new("DELETE", target)
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the body.
    #[must_use]
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = body.into();
        self
    }

    /// Sends this token instead of the harness's token; an empty string sends none.
    #[must_use]
    pub fn token(self, token: &str) -> Self {
        let scheme = if token.is_empty() { "" } else { "Bearer " };
        self.header("Authorization", &format!("{scheme}{token}"))
    }

    /// Returns the bytes to send to `host`. A secured node gets the harness's token, unless the
    /// request sets `Authorization` itself. An empty `Authorization` is left out.
    #[must_use]
    pub fn render(&self, host: &str) -> Vec<u8> {
        let mut head = format!(
            "{} {} HTTP/1.1\r\nHost: {host}\r\n",
            self.method, self.target
        );
        if !self.headers.iter().any(|(name, _)| name == "Authorization") {
            head.push_str(&crate::secured::authorization(host));
        }
        for (name, value) in &self.headers {
            if name != "Authorization" || !value.is_empty() {
                head.push_str(&format!("{name}: {value}\r\n"));
            }
        }
        let has_body = !matches!(self.method.as_str(), "GET" | "HEAD" | "DELETE");
        if has_body || !self.body.is_empty() {
            head.push_str(&format!("Content-Length: {}\r\n", self.body.len()));
        }
        head.push_str("\r\n");
        let mut bytes = head.into_bytes();
        bytes.extend_from_slice(&self.body);
        bytes
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target: String = self.target.chars().take(120).collect();
        write!(f, "{} {target}", self.method)
    }
}

/// An HTTP response.
#[derive(Clone)]
pub struct Response {
    pub status: u16,
    /// Headers in the order received.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Response {
    /// Returns the first header of that name, whatever its case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let named = self
            .headers
            .iter()
            .find(|(header, _)| header.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    /// Returns the value of a required header.
    ///
    /// # Panics
    ///
    /// The header is missing.
    pub fn expect_header(&self, name: &str) -> &str {
        self.header(name)
            .unwrap_or_else(|| panic!("no header `{name}` in {self:?}"))
    }

    /// Returns the value of a required numeric header.
    ///
    /// # Panics
    ///
    /// The header is missing or not a number.
    pub fn expect_number(&self, name: &str) -> u64 {
        let text = self.expect_header(name);
        text.parse()
            .unwrap_or_else(|_| panic!("header `{name}: {text}` is not a number"))
    }

    /// Returns the body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the body as JSON.
    ///
    /// # Panics
    ///
    /// The body is not valid JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("body is not JSON ({error}): {self:?}"))
    }

    /// Asserts the status and returns the response.
    ///
    /// # Panics
    ///
    /// The status differs. The message shows the response.
    pub fn expect_status(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self:?}");
        self
    }

    /// Returns whether the server keeps the connection alive.
    #[must_use]
    pub fn keeps_alive(&self) -> bool {
        let value = self.header("connection").unwrap_or_default();
        !value.eq_ignore_ascii_case("close")
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "status {}", self.status)?;
        for (name, value) in &self.headers {
            writeln!(f, "  {name}: {value}")?;
        }
        let body: String = self.text().chars().take(2_000).collect();
        write!(f, "  {body}")
    }
}
