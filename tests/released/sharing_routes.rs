//! The routes for counters, semaphores, quotas and erasing.

use crate::answers::RequestSpec;

pub(crate) const SHARING: &[RequestSpec] = &[
    ("POST /api/keys/visits?add=5", "", ""),
    ("POST /api/keys/visits?add=-2", "", ""),
    ("POST /api/keys/a?add=1", "", ""),
    ("POST /api/locks/pool", "", r#"{"owner":"a","limit":2}"#),
    ("POST /api/locks/pool", "", r#"{"owner":"b","limit":2}"#),
    ("GET /api/locks?prefix=pool", "", ""),
    ("PUT /api/quotas/jobs/", "", r#"{"limit_bytes":10}"#),
    ("GET /api/quotas?prefix=jobs/", "", ""),
    ("PUT /api/keys/jobs/1", "", "more than the quota"),
    ("DELETE /api/quotas/jobs/", "", ""),
    ("DELETE /api/quotas/absent/", "", ""),
    ("GET /api/login", "", ""),
    ("POST /api/history/erase", "", ""),
];
