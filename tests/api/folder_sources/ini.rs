//! INI files, also those that are valid TOML or `.env` files.

use conclave_tests::Cluster;

use super::files::assert_every_form;
use super::{assert_keys, assert_refusals, conclave};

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
async fn the_syntax_of_toml_and_env_keeps_its_meaning_and_a_doubt_gets_a_warning() {
    let cluster = Cluster::single().await;
    for (name, content, key, is_doubtful) in [
        ("a.ini", "[a]\nb = \"c\" # note", ("a/b", "c"), false),
        ("a.ini", "[a]\nb = \"c\\\"d\"", ("a/b", "c\"d"), true),
        ("a.ini", "[a]\nb = 1 # note", ("a/b", "1"), true),
        ("a.ini", "[a]\nb = [\n1,\n]", ("a/b", "[1]"), false),
        ("a.ini", "[[a]]\nb = 1", ("a", r#"[{"b":1}]"#), false),
        ("a.ini", "export A=b", ("A", "b"), true),
        ("a.cfg", "[a.b]\nc = 1_000", ("a/b/c", "1000"), true),
        ("a.cfg", r#"{"a": 1}"#, ("a", "1"), false),
        ("a.conf", "[a.b]\nc = true", ("a/b/c", "true"), true),
        (
            "a.conf",
            "[a]\nb = \"\"\"\nc=d\ne=f\ng=h\"\"\"",
            ("a/b", "c=d\ne=f\ng=h"),
            false,
        ),
        ("a.ini", "[a]\nb = +4930", ("a/b", "+4930"), true),
        ("a.ini", "[a]\nb = \"C:\\temp\"", ("a/b", r"C:\temp"), true),
        ("a.ini", "[a]\nb.c = 1", ("a/b.c", "1"), true),
        ("a.cfg", "[a]\nb = 1.2.3", ("a/b", "1.2.3"), false),
        ("a.conf", "[a]\nb = c d", ("a/b", "c d"), false),
    ] {
        let warnings = assert_keys(&cluster, name, content, &[key]).await;
        assert_eq!(
            warnings.contains("--format ini"),
            is_doubtful,
            "{content}: {warnings}"
        );
    }
}

#[tokio::test]
async fn a_name_that_depends_on_the_guessed_format_gets_a_warning_that_the_flag_ends() {
    let cluster = Cluster::single().await;
    for (name, content, keys, format) in [
        ("php.ini", "[D]\na.b = \"c\"", &[("D/a/b", "c")][..], "toml"),
        (
            "php.ini",
            "[D]\na.b = \"c\"\n; note",
            &[("D/a.b", "c")],
            "ini",
        ),
        (
            "php.ini",
            "; note\n[D]\na.b = \"c\"",
            &[("D/a.b", "c")],
            "ini",
        ),
        (
            "sysctl.conf",
            "a.b = 1\nc=2",
            &[("a/b", "1"), ("c", "2")],
            "toml",
        ),
        (
            "sysctl.conf",
            "c=2\na.b = 1",
            &[("a.b", "1"), ("c", "2")],
            "env",
        ),
        ("a.conf", "a = {b = 1}", &[("a/b", "1")], "toml"),
        ("a.ini", "; note\nexport A=b", &[("export A", "b")], "ini"),
    ] {
        let warnings = assert_keys(&cluster, name, content, keys).await;
        assert!(
            warnings.contains(&format!("as with --format {format}")),
            "{content}: {warnings}"
        );
        let named = conclave(
            &cluster,
            &format!("diff {name} --source {name} --format {format}"),
            0,
        )
        .await;
        assert!(!named.stderr.contains("warning"), "{named:?}");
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
    assert_refusals("a.cfg", &cases).await;
}
