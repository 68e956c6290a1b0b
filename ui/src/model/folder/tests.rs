//! Tests of the folder pane's logic.

use conclave_shared::{
    Envelope,
    api::{history::ChangePage, quotas::QuotaInfo},
    plan::KeySet,
};
use serde_json::json;

use super::{
    compare,
    import::ImportFile,
    names,
    rows::{FolderKey, FolderPage, quota_bar, unread_runs, value_start},
    timeline::FolderTimeline,
};

fn import(bytes: &[u8], folder: &str) -> Result<KeySet, String> {
    let file = ImportFile::parse("", bytes)?;
    file.wanted(
        &file.source_folder("s-export.jsonl", folder, &[]),
        folder,
        &KeySet::new(),
    )
}

fn lines(keys: &KeySet) -> Vec<String> {
    keys.iter()
        .map(|(key, it)| {
            format!(
                "{}={} {}",
                key.escape_ascii(),
                String::from_utf8_lossy(&it.bytes),
                it.content_type
            )
        })
        .collect()
}

#[test]
fn an_object_gives_the_same_keys_in_every_encoding() {
    let object = "{\r\n\"a\": {\"n\": 1.50, \"s\": \"ü😀\"}, \"no\": null,\r\n\"l\": [1e3, {\"z\": \"\\u0041\", \"a\": []}]}\r\n";
    let marked = format!("\u{feff}{object}");
    let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
    let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
    for bytes in [object.as_bytes(), marked.as_bytes(), &little[..], &big[..]] {
        assert_eq!(
            lines(&import(bytes, "p/").unwrap()),
            [
                "p/a/n=1.50 text/plain",
                "p/a/s=ü😀 text/plain",
                r#"p/l=[1e3,{"z":"A","a":[]}] application/json"#
            ]
        );
    }
    let error = import(&little[2..], "p/").unwrap_err();
    assert!(error.contains("without a byte order mark"), "{error}");
}

#[test]
fn an_export_keeps_bytes_types_and_subfolders() {
    let export = br#"{"key":"s/db/a","value":"1","content_type":"x/y","lease":"7"}
        {"key":"shown","key_base64":"cy9kYi//","value_base64":"/w=="}"#;
    let keys = import(export, "p/").unwrap();
    assert_eq!(
        lines(&keys),
        [
            "p/db/a=1 x/y",
            "p/db/\\xff=\u{fffd} application/octet-stream"
        ]
    );
    assert!(keys[b"p/db/a".as_slice()].is_temporary);
    let untyped = ImportFile::parse("a.json", br#"{"db":{"a":2}}"#).unwrap();
    assert_eq!(
        lines(&untyped.wanted("", "p/", &keys).unwrap()),
        ["p/db/a=2 x/y"]
    );
    assert!(untyped.wanted("other/", "p/", &keys).is_err());
}

#[test]
fn an_export_of_all_keys_is_imported_without_those_of_conclave() {
    let export = br#"{"key":"a","value":"1"} {"key":"conclave/b","value":"2"}"#;
    assert_eq!(lines(&import(export, "").unwrap()), ["a=1 text/plain"]);
    let summary = ImportFile::parse("a.json", export).unwrap().summary("", "");
    assert!(
        summary.contains("Left out: 1 key below conclave/"),
        "{summary}"
    );
}

#[test]
fn an_env_file_may_repeat_a_name_and_have_the_quotes_of_a_shell() {
    let text = b"A=1\nexport B='it'\\''s'\nA=2\n";
    assert_eq!(
        lines(&import(text, "p/").unwrap()),
        ["p/A=2 text/plain", "p/B=it's text/plain"]
    );
    let summary = ImportFile::parse(".env", text).unwrap().summary("", "p/");
    assert!(summary.contains("1 value is replaced"), "{summary}");
}

#[test]
fn other_files_are_refused_with_the_reason() {
    let deep = format!("{}1{}", "{\"a\":".repeat(70), "}".repeat(70));
    for (text, reason) in [
        ("", "no keys"),
        ("{}", "no keys"),
        ("a: 1", "not a Conclave export"),
        ("[1]", "not a Conclave export"),
        (r#"{"kvs":[]}"#, "not a Conclave export"),
        (r#"{"a":1}{"a":2}"#, "not a Conclave export"),
        (r#"{"a":1"#, "cut off"),
        ("{\n\"a\":1,}", "line 2"),
        (r#"{"a":{},"a":2}"#, "twice"),
        (r#"{"a/b":1,"a":{"b":2}}"#, "twice"),
        (r#"{"":1}"#, "empty"),
        (r#"{"conclave":{"a":1}}"#, "Conclave itself"),
        (r#"{"key":"a","value":"b"}"#, "--format"),
        (
            r#"{"key":"YQ==","value":"YQ==","mod_revision":1}"#,
            "not a Conclave export",
        ),
        (
            r#"{"key":"a","mod_revision":1,"origin":"n"}"#,
            "line 1: `a` needs either `value` or `value_base64`",
        ),
        (
            r#"{"key":"a.b","value":"","mod_revision":1,"ttl":5}"#,
            "line 1: an export has no field ttl",
        ),
        (
            r#"{"key":1,"value":"","mod_revision":1}"#,
            "expected a string",
        ),
        (&deep, "deeper"),
    ] {
        let error = import(text.as_bytes(), "").unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
    assert!(import(b"\x89PNG", "").unwrap_err().contains("not text"));
}

#[test]
fn folders_are_compared_by_relative_names() {
    let own = import(br#"{"a":1,"b":1,"same":1}"#, "p/").unwrap();
    let others = import(br#"{"b":2,"c":1,"same":1}"#, "stage/").unwrap();
    let found = compare::differences(compare::equalize("p/", own, "stage/", others));
    let found: Vec<_> = found
        .iter()
        .map(|it| (it.id.as_str(), it.old.is_some(), it.new.is_some()))
        .collect();
    assert_eq!(
        found,
        [
            ("p/a", true, false),
            ("p/b", true, true),
            ("p/c", false, true)
        ]
    );
    assert!(names::why_no_pair("apple/", &names::completed("app", "apple/")).is_none());
    assert_eq!(names::completed("tmp", "app"), "tmp/");
    for other in ["", "a/", "a/b/", "conclave/x/"] {
        assert!(names::why_no_pair("a/", other).is_some(), "{other}");
    }
}

#[test]
fn a_value_starts_on_one_line() {
    assert_eq!(value_start("k", b"{\r\n  a\r\n}").unwrap(), "{ a }");
    assert_eq!(
        value_start("k", "ü".repeat(81).as_bytes()),
        Ok("ü".repeat(80) + "…")
    );
    assert_eq!(value_start("k", b"\xff"), Err("binary"));
}

fn page(revisions: impl IntoIterator<Item = u64>, next: Option<&str>) -> ChangePage {
    let event = |it| json!({"type": "put", "key": "p/k", "revision": it, "origin": "n", "client": format!("c{it}")});
    let events: Vec<_> = revisions.into_iter().map(event).collect();
    serde_json::from_value(json!({"revision": 999, "events": events, "next": next, "oldest": 1}))
        .unwrap()
}

#[test]
fn a_revision_is_counted_across_pages_and_read_only_once() {
    let (mut known, mut newer) = <(FolderTimeline, FolderTimeline)>::default();
    assert!(!known.add(page([7, 7], Some("7.1")), None));
    assert!(known.add(page([7, 5], None), None));
    assert_eq!(known.revisions[0].summary("p/"), "3 keys added: k, k, k");
    assert!(newer.add(page([9, 7], Some("7.2")), Some(&known)));
    assert_eq!(newer.revisions[1..], known.revisions);
}

#[test]
fn an_incomplete_time_line_says_so() {
    let (mut long, mut cut) = <(FolderTimeline, FolderTimeline)>::default();
    assert!(long.add(page((1..=150).rev(), None), None));
    assert_eq!(long.next.as_deref(), Some("51"));
    cut.add(page([7], Some("7.1")), None);
    cut.cut_off();
    assert_eq!(cut.revisions[0].summary("p/"), "At least 1 key added: k");
}

#[test]
fn one_equal_name_does_not_choose_the_source_folder() {
    let file = ImportFile::parse("", br#"{"db":{"host":"h","port":1}}"#).unwrap();
    let present = [b"app/host".to_vec(), b"app/port".to_vec()];
    assert_eq!(file.source_folder("", "app/", &present[1..]), "");
    assert_eq!(file.source_folder("", "app/", &present), "db/");
}

fn listing(keys: usize, folders: &[&str], next: Option<&str>) -> conclave_shared::KeyPage {
    let key = |number| {
        json!({
            "key": format!("k{number:02}"), "value_bytes": 20_000, "content_type": "", "origin": "",
            "create_revision": 1, "mod_revision": 1, "version": 1, "ttl_ms": 150_000,
        })
    };
    let keys: Vec<_> = (0..keys).map(key).collect();
    let folder = |prefix| json!({"prefix": prefix, "count": 10_000, "capped": true});
    let folders: Vec<_> = folders.iter().map(folder).collect();
    serde_json::from_value(json!({"revision": 1, "keys": keys, "folders": folders, "next": next}))
        .unwrap()
}

#[test]
fn a_page_has_each_subfolder_once_and_continues_after_what_it_shows() {
    let page = FolderPage::of(&listing(60, &["a/", "z/"], None), "", &[]);
    assert_eq!((page.folders.len(), page.keys.len()), (2, 50));
    assert_eq!(page.folders[1].amount, "10,000+ keys");
    assert_eq!(page.next.as_deref(), Some("k49\0"));
    for (keys, folders, more, next) in [
        (10, &["z/"][..], None, None),
        (10, &["z/"], Some("more"), Some("z0")),
        (10, &["a/"], Some("more"), Some("k09\0")),
        (0, &["z/"], Some("more"), Some("z0")),
    ] {
        let page = FolderPage::of(&listing(keys, folders, more), "z/", &[]);
        assert_eq!((page.folders.len(), page.next.as_deref()), (0, next));
    }
}

#[test]
fn a_row_says_what_it_does_not_show_and_when_it_expires() {
    let key = &FolderPage::of(&listing(1, &[], None), "", &[]).keys[0];
    assert!(key.preview().starts_with("Large value, "));
    assert_eq!(
        [0, 140_000, 150_000].map(|it| key.expiry(it)),
        ["2 min left", "10 s left", "Expiring"]
    );
}

#[test]
fn only_small_values_that_have_changed_are_read() {
    let listed = |key: &str, bytes: u64, known: &[FolderKey]| {
        let record = json!({
            "key": key, "value_bytes": bytes, "content_type": "", "origin": "",
            "create_revision": 1, "mod_revision": 1, "version": 1,
        });
        FolderKey::listed(serde_json::from_value(record).unwrap(), known)
    };
    let known = [("b", 10), ("f", 5_000)].map(|(key, bytes)| FolderKey {
        start: Ok("known".to_owned()),
        ..listed(key, bytes, &[])
    });
    let sizes = [
        ("a", 1),
        ("b", 10),
        ("c", 1),
        ("d", 100_000),
        ("e", 1),
        ("f", 5_000),
        ("g", 1),
        ("h", 0),
    ];
    let keys = sizes.map(|(key, bytes)| listed(key, bytes, &known));
    assert_eq!(unread_runs(&keys), [0..3, 4..5, 6..7]);
    assert_eq!((&keys[3].start, keys[3].bytes), (&Err("large"), 100_000));
    assert_eq!(keys[7].start, Err("empty"));
}

#[test]
fn the_shared_start_of_two_names_ends_between_characters() {
    assert_eq!(names::shared_start("a/b1", "a/b2/c"), "a/b");
    assert_eq!(names::shared_start("a/ä", "a/ö"), "a/");
}

#[test]
fn a_row_has_the_author_of_its_record() {
    let written = |modified_ms, by: Option<&str>| {
        let record = Envelope {
            modified_ms,
            modified_by: by.map(str::to_owned),
            ..Envelope::default()
        };
        FolderKey::listed(record, &[]).written
    };
    assert_eq!(written(Some(5), Some("ada")), Some((5, "ada".into())));
    assert_eq!(
        written(Some(5), None),
        Some((5, "an unnamed client".into()))
    );
    assert_eq!(written(None, None), None);
}

#[test]
fn the_bar_of_a_quota_ends_at_its_limit() {
    let bar = |used_bytes, limit_bytes| {
        let bar = quota_bar(&QuotaInfo {
            prefix: "a/".into(),
            limit_bytes,
            used_bytes,
        });
        (bar.percent, bar.amount)
    };
    assert_eq!(bar(50, 200), (25, "50 B of 200 B".into()));
    assert_eq!(bar(300, 200), (100, "Full: 300 B of 200 B".into()));
    assert_eq!(bar(0, 0).0, 100);
}
