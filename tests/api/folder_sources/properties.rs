//! A `.properties` file gives what Java reads from it.

use conclave_tests::Cluster;

use super::files::assert_every_form;
use super::{assert_keys, assert_refusals};

#[tokio::test]
async fn properties_are_read_however_they_were_saved() {
    let text = r#"! From C:\users\
db.url=first
db.url=jdbc\:x
city : B\u00FCckeburg, Zürich \uD83D\uDE00 \\uD83D
password abc #1
options=-Da=1 \
   #2
a\ b="c"
empty
last=1\
"#;
    let expected = [
        ("db.url", "jdbc:x"),
        ("city", "Bückeburg, Zürich \u{1f600} \\uD83D"),
        ("password", "abc #1"),
        ("options", "-Da=1 #2"),
        ("a b", "\"c\""),
        ("empty", ""),
        ("last", "1"),
    ];
    assert_every_form(
        "app.properties",
        text,
        &expected,
        "line 3: `db.url` is given again",
    )
    .await;
}

#[tokio::test]
async fn a_guessed_encoding_or_format_gets_a_warning() {
    let cluster = Cluster::single().await;
    let warnings = assert_keys(&cluster, "a.properties", b"a=Z\xfcrich", &[("a", "Zürich")]).await;
    assert!(warnings.contains("ISO 8859-1"), "{warnings}");
    let warnings = assert_keys(&cluster, "a.env", r"a=b\:c", &[("a", r"b\:c")]).await;
    assert!(warnings.contains("--format properties"), "{warnings}");
}

#[tokio::test]
async fn bad_properties_are_refused_with_their_line() {
    let cases = [("a=1\nb=C:\\users", "hex digits"), ("a=1\n=2", "empty")];
    assert_refusals("a.properties", &cases).await;
}
