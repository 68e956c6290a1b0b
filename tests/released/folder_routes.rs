//! Requests for folders, past listings and binary keys. `routes.rs` sends them, and sets their placeholders.

use crate::answers::RequestSpec;

pub(crate) const FOLDERS: &[RequestSpec] = &[
    ("GET /api/keys?prefix=a&revision={first}", "", ""),
    ("GET /api/keys?value_contains=first", "", ""),
    ("PUT /api/keys?key_base64=gA==", "", "never"),
    (
        "POST /api/txn",
        "",
        r#"{"then":[{"op":"put","key_base64":"gA==","value":"1"}]}"#,
    ),
    ("GET /api/keys?key_base64=gA==&format=json", "", ""),
    ("GET /api/diff?prefix=&from={second}", "", ""),
    ("GET /api/diff?prefix=a&from=yesterday", "", ""),
    (
        "POST /api/rollback?dry_run=true",
        "",
        r#"{"prefix":"dir/","to":{second}}"#,
    ),
    (
        "POST /api/rollback",
        "",
        r#"{"prefix":"dir/","to":{second}}"#,
    ),
    ("GET /api/usage?prefix=", "", ""),
    ("GET /api/usage?limit=0", "", ""),
    (
        "POST /api/rollback",
        "",
        r#"{"prefix":"dir/","to":{first}}"#,
    ),
    ("POST /api/rollback", "", r#"{"revision":{second}}"#),
    ("POST /api/rollback", "", "{}"),
];
