//! Why a request is refused before it reaches the gateway. Each API has its own form for the error.

use conclave_shared::ErrorCode;

#[derive(Debug)]
pub struct RequestRefusal {
    pub code: ErrorCode,
    pub detail: String,
}

impl RequestRefusal {
    pub(super) fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { code, detail }
    }
}
