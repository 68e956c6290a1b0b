//! JSON, TOML and `.env` files give the same keys however they were saved, or an error with a line.

use conclave_tests::Cluster;
use conclave_tests::http::encodings::utf16;

use super::{assert_folder, assert_keys, conclave, save};

const JSON: &str = r#"{
  "db": {"city": "Zürich", "version": 1.10, "none": null, "empty": {}},
  "big": 123456789012345678901234567890, "rate": 1e3, "on": true, "day": "2026-01-31",
  "text": "one\ntwo",
  "list": [
    1.10, 255, "a \u00fc",
    {"z": 1000, "a": []}
  ]
}
"#;
const TOML: &str = r#"# A comment
big = 123456789012345678901234567890
rate = 1e3 # Another one
"on" = true
day = 2026-01-31
text = """
one
two"""
list = [
  +1.10, 0xff, 'a ü',
  { z = 1_000, a = [] },
]
[db]
city = "Zürich"
version = 1.10
[db.empty]
"#;
pub(super) const NESTED_KEYS: [(&str, &str); 8] = [
    ("big", "123456789012345678901234567890"),
    ("day", "2026-01-31"),
    ("db/city", "Zürich"),
    ("db/version", "1.10"),
    ("list", r#"[1.10,255,"a ü",{"z":1000,"a":[]}]"#),
    ("on", "true"),
    ("rate", "1e3"),
    ("text", "one\ntwo"),
];
const ENV: &str = r#"# A comment
export CITY=Zürich am See # Another one

PASSWORD=pa$word
REFERENCE="${PATH}"
  spaced.name = 'a # b\n'
COLOR=#fff
FOLDER=C:\new
EMPTY=
TEXT="one
\"two\"\n"
"#;

pub(super) async fn assert_every_form(
    name: &str,
    clean: &str,
    expected: &[(&str, &str)],
    warning: &str,
) {
    let cluster = Cluster::single().await;
    save(&cluster, name, clean);
    let applied = conclave(&cluster, &format!("apply {name} app"), 0).await;
    assert!(applied.stderr.contains(warning), "{applied:?}");
    assert_folder(&cluster, "app/", "value", expected).await;
    let format_flag = match name.to_lowercase().rsplit('.').next() {
        Some("json" | "jsonc") => String::new(),
        _ if name.starts_with(".env") => " --format env".to_owned(),
        ending => format!(" --format {}", ending.expect("an ending")),
    };
    let marked = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
    for bytes in [
        clean.trim_end().as_bytes().to_vec(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        marked.into_bytes(),
    ] {
        // The second name says nothing about the format, like that of a pipe.
        for (name, flag) in [(name, ""), ("63", &*format_flag)] {
            save(&cluster, name, &bytes);
            conclave(&cluster, &format!("diff app --source {name}{flag}"), 0).await;
        }
    }
}

#[tokio::test]
async fn a_file_in_another_encoding_is_refused_with_the_cause() {
    let cluster = Cluster::single().await;
    let unmarked = utf16("a=ü", u16::to_le_bytes);
    for (content, cause) in [
        (&unmarked[..], "without a byte order mark"),
        (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        (
            b"\xff\xfea\0=\0\0\xd8",
            "not in the encoding of its byte order mark",
        ),
    ] {
        // Even this format, which falls back to ISO 8859-1, refuses these files.
        save(&cluster, "a.properties", content);
        for line in [
            "apply a.properties app",
            "import a.properties",
            "txn a.properties",
        ] {
            let exit = conclave(&cluster, line, 65).await;
            exit.assert_refused(&[cause, "save the file as UTF-8"]);
        }
    }
    assert_folder(&cluster, "app/", "value", &[]).await;
}

#[tokio::test]
async fn json_is_read_however_it_was_saved() {
    assert_every_form("app.json", JSON, &NESTED_KEYS, "line 2: `db/none` is null").await;
}

#[tokio::test]
async fn json_may_have_comments_and_trailing_commas() {
    let text = "// Ä \"note\n{/* one\ntwo */ \"url\": \"a://b/*c*/,}\", \"none\": null,\n\"list\": [1.10, /**/ 2, // last\n],} // end\n";
    let expected = [("url", "a://b/*c*/,}"), ("list", "[1.10,2]")];
    assert_every_form("app.jsonc", text, &expected, "line 3: `none` is null").await;
}

#[tokio::test]
async fn toml_is_read_however_it_was_saved() {
    assert_every_form("APP.TOML", TOML, &NESTED_KEYS, "").await;
}

#[tokio::test]
async fn an_env_file_is_read_however_it_was_saved_and_nothing_is_substituted() {
    let expected = [
        ("CITY", "Zürich am See"),
        ("PASSWORD", "pa$word"),
        ("REFERENCE", "${PATH}"),
        ("spaced.name", r"a # b\n"),
        ("COLOR", "#fff"),
        ("FOLDER", r"C:\new"),
        ("EMPTY", ""),
        ("TEXT", "one\n\"two\"\n"),
    ];
    assert_every_form(
        ".env.prod",
        ENV,
        &expected,
        "line 5: the value of `REFERENCE`",
    )
    .await;
}

#[tokio::test]
async fn the_last_value_in_an_env_file_counts() {
    let cluster = Cluster::single().await;
    let expected = [("A", "3"), ("B", "2")];
    let warnings = assert_keys(&cluster, "a.env", "A=1\nB=2\nA=3", &expected).await;
    assert!(
        warnings.contains("line 3: `A` is given again"),
        "{warnings}"
    );
}

#[tokio::test]
async fn the_output_of_env_is_read_unchanged() {
    let cluster = Cluster::single().await;
    let values = ["We're", "''", r"\'", r"'\''", "a'\n#'b", "x[$(y)]"];
    for (index, value) in values.iter().enumerate() {
        conclave(&cluster, &format!("put prod/V{index} {value}"), 0).await;
    }
    let printed = conclave(&cluster, "env prod", 0).await.stdout;
    save(&cluster, "prod.env", printed);
    conclave(&cluster, "diff prod --source prod.env", 0).await;
    assert_keys(&cluster, "a.env", r"A=a'\''b", &[("A", r"a'\''b")]).await;
}

#[tokio::test]
async fn a_folder_that_is_named_with_its_slash_gets_no_second_one() {
    let cluster = Cluster::single().await;
    for (name, content) in [
        ("a.json", r#"{"db/": {"port": 1}}"#),
        ("a.yaml", "db/:\n  port: 1"),
        ("a.toml", "['db/']\nport = 1"),
        ("a.ini", "[db/]\nport = 1"),
    ] {
        assert_keys(&cluster, name, content, &[("db/port", "1")]).await;
    }
    let warnings = assert_keys(&cluster, "b.json", r#"{"/db": 1}"#, &[("/db", "1")]).await;
    assert!(warnings.contains("`b.json//db` has two"), "{warnings}");
}

#[tokio::test]
async fn a_bad_file_is_named_with_its_line_and_changes_nothing() {
    let cluster = Cluster::single().await;
    conclave(&cluster, "put app/old 1", 0).await;
    let large = format!("A=1\nB={}", "x".repeat((1 << 20) + 1));
    let long = format!("a = 1\n{} = 2", "x".repeat(4_093));
    let deep = format!("{{\n\"a\":{}{}}}", "[".repeat(20_000), "]".repeat(20_000));
    for (name, content, cause) in [
        (
            "a.json",
            &b"{\"a\":{\"b\":1},\n\"a\":{\"c\":1}}"[..],
            "twice",
        ),
        ("a.json", b"{\"a\":{\"b\":1},\n\"a/b\":2}", "twice"),
        ("a.json", b"{\"a\":1,\n\"\":2}", "empty"),
        ("a.json", b"{\"a\":1,\n\"b\":", "cut off"),
        ("a.json", b"{\"a\":1,\n# note\n\"b\":2}", "comments"),
        ("a.json", b"{\"a\":1}\n/* open", "comments"),
        ("a.json", b"/* one\ntwo */ {\"a\":[,]}", "not valid JSON"),
        ("a.json", b"{\"a\":1}\n{\"b\":2}", "not valid JSON"),
        ("a.json", b"\nnull", "expected a JSON object"),
        ("a.json", deep.as_bytes(), "deeper"),
        ("a.toml", b"a = 1\na = 2", "duplicate"),
        ("a.toml", b"a = 1\nb = [nan]", "JSON"),
        ("a.toml", long.as_bytes(), "4,096"),
        (".env", b"A=1\nB='a'b", "closing quote"),
        ("a.properties", b"a=1\n<<<<<<< HEAD", "merge conflict"),
        (".env", b"A=1\nB", "NAME=value"),
        (".env", b"A=1\nB=\"open\nC=3", "closing quote"),
        (".env", b"A=1\nB=Z\xfcrich", "UTF-8"),
        (".env", large.as_bytes(), "1 MiB"),
    ] {
        save(&cluster, name, content);
        let exit = conclave(&cluster, &format!("apply {name} app --prune"), 65).await;
        exit.assert_refused(&[name, "line 2", cause]);
    }
    conclave(&cluster, "apply absent app", 66).await;
    assert_folder(&cluster, "app/", "value", &[("old", "1")]).await;
}

#[tokio::test]
async fn a_name_without_a_format_needs_the_flag_unless_the_text_is_json() {
    let cluster = Cluster::single().await;
    for (name, content) in [
        ("app.conf", "[sms]\nphone = +4930"),
        ("app.cfg", "phone=+4930"),
        ("piped", "phone: 1\nfax: 2"),
        ("piped", "404: Not Found"),
        ("nginx.conf", "events {}"),
    ] {
        save(&cluster, name, content);
        let exit = conclave(&cluster, &format!("apply {name} app"), 65).await;
        exit.assert_refused(&[name, "--format", "directory"]);
    }
    assert_folder(&cluster, "app/", "value", &[]).await;
    conclave(&cluster, "apply app.conf app --format ini", 0).await;
    save(&cluster, "app.conf", "\n{\"a\": 1}");
    conclave(&cluster, "apply app.conf app", 0).await;
    let expected = [("a", "1"), ("sms/phone", "+4930")];
    assert_folder(&cluster, "app/", "value", &expected).await;
}

#[tokio::test]
async fn an_existing_key_keeps_its_type() {
    let cluster = Cluster::single().await;
    conclave(&cluster, "put app/old 1 --type text/csv", 0).await;
    save(&cluster, "a.json", r#"{"old":[2],"list":[],"text":"a"}"#);
    conclave(&cluster, "apply a.json app", 0).await;
    let types = [
        ("old", "text/csv"),
        ("list", "application/json"),
        ("text", "text/plain"),
    ];
    assert_folder(&cluster, "app/", "content_type", &types).await;
}

#[tokio::test]
async fn a_doubtful_file_is_not_guessed_at() {
    let cluster = Cluster::single().await;
    save(&cluster, "a.json", r#"{"key":"app/a","value":"1"}"#);
    conclave(&cluster, "apply a.json app", 65)
        .await
        .assert_refused(&["--format"]);
    conclave(&cluster, "apply a.json app --format export", 0).await;
    conclave(&cluster, "apply a.json app --format json", 0).await;
    save(
        &cluster,
        ".env",
        "A=1\u{a0}# note\nB=“2”\nC=\"C:\\temp\\dir\"",
    );
    let warnings = conclave(&cluster, "apply .env app --dry-run", 0)
        .await
        .stderr;
    for cause in ["no-break space", "quotation marks", "backslash"] {
        assert!(warnings.contains(cause), "{warnings}");
    }
    save(&cluster, "b.json", r#"{"app":{"b":2}}"#);
    let doubled = conclave(&cluster, "apply b.json app --dry-run", 0).await;
    assert!(doubled.stderr.contains("below `app/app/`"), "{doubled:?}");
    conclave(&cluster, "apply b.json app --source-folder app", 0).await;
    assert_folder(
        &cluster,
        "app/",
        "value",
        &[("a", "1"), ("b", "2"), ("key", "app/a"), ("value", "1")],
    )
    .await;
}

#[tokio::test]
async fn a_json_list_that_is_no_export_is_refused_with_the_way_to_store_it() {
    let cluster = Cluster::single().await;
    save(&cluster, "users.json", r#"[{"name":"a"}]"#);
    let exit = conclave(&cluster, "apply users.json app", 65).await;
    exit.assert_refused(&["users.json", "to store the file whole"]);
}
