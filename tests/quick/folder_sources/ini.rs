//! INI files.

use conclave_tests::Cluster;

use super::files::assert_every_form;
use super::{assert_keys, assert_refusals};

#[tokio::test]
async fn ini_is_read_however_it_was_saved() {
    let text = r#"; A comment
top = 1
[DEFAULT]
City: Zürich = %(a)s
[Db.main] ; See [DEFAULT]
  password = abc #1
  path = "C:\new" ; A comment
  both = "a";"b"
  skip-networking
lines = one

  # A comment
  [two]
empty =
"#;
    let expected = [
        ("top", "1"),
        ("DEFAULT/City", "Zürich = %(a)s"),
        ("Db.main/password", "abc #1"),
        ("Db.main/path", r"C:\new"),
        ("Db.main/both", r#""a";"b""#),
        ("Db.main/skip-networking", ""),
        ("Db.main/lines", "one\n\n[two]"),
        ("Db.main/empty", ""),
    ];
    assert_every_form(
        "app.ini",
        text,
        &expected,
        "line 6: the value of `Db.main/password`",
    )
    .await;
}

#[tokio::test]
async fn an_ini_file_that_is_also_valid_toml_is_read_as_ini() {
    let cluster = Cluster::single().await;
    for (content, key) in [
        ("[a]\nb = +4930", ("a/b", "+4930")),
        ("[a]\nb = 1_000", ("a/b", "1_000")),
        ("[a]\nb = \"C:\\temp\"", ("a/b", r"C:\temp")),
        ("[a]\nb.c = \"d\"", ("a/b.c", "d")),
        ("[a]\nb = \"c\" # note", ("a/b", "c")),
    ] {
        let warnings = assert_keys(&cluster, "a.ini", content, &[key]).await;
        assert!(!warnings.contains("warning"), "{content}: {warnings}");
    }
}

#[tokio::test]
async fn a_line_that_programs_read_differently_gets_a_warning() {
    let cluster = Cluster::single().await;
    for (lines, key, warning) in [
        (
            "a = b\n\n# note\n\tc = d",
            ("s/a", "b\n\nc = d"),
            Some("line 5"),
        ),
        ("a =\n skip-it", ("s/a", "\nskip-it"), Some("line 3")),
        ("a = b\n  skip-it", ("s/a", "b\nskip-it"), Some("line 3")),
        ("a = b\n  [c]", ("s/a", "b\n[c]"), Some("line 3")),
        ("a = b\n  c: 1", ("s/a", "b\nc: 1"), Some("line 3")),
        (
            "a = b\n  c d[] = 1",
            ("s/a", "b\nc d[] = 1"),
            Some("line 3"),
        ),
        ("a =\n# note\n  c = d", ("s/a", "\nc = d"), Some("line 4")),
        ("a =\n\tb\n\tc.d==1", ("s/a", "\nb\nc.d==1"), None),
        ("a = -b\n    --c=d", ("s/a", "-b\n--c=d"), None),
        ("a:b=c", ("s/a", "b=c"), Some("line 2")),
        ("a =\n    b = c:d", ("s/a", "\nb = c:d"), None),
        ("a = b\n    c==1", ("s/a", "b\nc==1"), None),
        ("a: b=c", ("s/a", "b=c"), None),
    ] {
        let warnings = assert_keys(&cluster, "my.cnf", format!("[s]\n{lines}"), &[key]).await;
        let is_right = warning.map_or(!warnings.contains("warning"), |it| warnings.contains(it));
        assert!(is_right, "{lines}: {warnings}");
    }
}

#[tokio::test]
async fn bad_ini_is_refused_with_its_line() {
    let cases = [
        ("a = b\na = c", "twice; to store the file whole"),
        ("[a]\n[b", "INI"),
        ("[a]\n[b] c = 1", "INI"),
        ("[a]\n= 1", "INI"),
        ("[a]\ntwo words", "INI"),
        ("\nglobal\n  daemon", "directory"),
    ];
    assert_refusals("a.ini", &cases).await;
}
