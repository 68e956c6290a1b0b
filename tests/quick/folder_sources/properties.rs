//! A `.properties` file gives what Java reads from it.

use conclave_tests::Cluster;

use super::files::assert_every_form;
use super::{assert_folder, assert_keys, assert_refusals, conclave, save};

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

#[tokio::test]
async fn a_second_profile_is_refused_with_its_line() {
    let cases = [
        ("a=1\n#---\nb=2", "--document"),
        ("a=1\r\n!--- \r\n\r\n# Note\r\na=2", "--document"),
        (
            "a=1\n#---\n# Dev\nspring.config.activate.on-profile=dev",
            "--document",
        ),
    ];
    assert_refusals("a.properties", &cases).await;
}

#[tokio::test]
async fn one_profile_can_be_chosen_and_empty_ones_do_not_count() {
    let cluster = Cluster::single().await;
    save(
        &cluster,
        "a.properties",
        "#---\na=1\n#---\n\n#---\nb=2\n#---\n",
    );
    for (number, expected) in [(1, ("a", "1")), (2, ("b", "2"))] {
        let line = format!("apply a.properties app --prune --document {number}");
        conclave(&cluster, &line, 0).await;
        assert_folder(&cluster, "app/", "value", &[expected]).await;
    }
    let exit = conclave(&cluster, "apply a.properties app --document 3", 65).await;
    exit.assert_refused(&["the file has 2"]);
}

#[tokio::test]
async fn dashes_in_a_comment_or_a_value_separate_nothing() {
    let cluster = Cluster::single().await;
    let text = "a=1\n#---\n# Box\n#---\nb=\\\n#---\n#----\nc=3\n #---\nd=4\n#---\n";
    let expected = [("a", "1"), ("b", "#---"), ("c", "3"), ("d", "4")];
    assert_keys(&cluster, "a.properties", text, &expected).await;
}
