//! A YAML file gives the keys of its JSON twin.

use conclave_tests::Cluster;

use super::files::{NESTED_KEYS, assert_every_form};
use super::{assert_folder, assert_keys, assert_refusals, conclave, save};

#[tokio::test]
async fn yaml_is_read_however_it_was_saved() {
    let text = "--- # A comment
db: {city: Zürich, version: 1.10, none: ~, empty: {}}
big: 123456789012345678901234567890
rate: 1e3 # Another one
on: true
day: 2026-01-31
text: |-
  one
  two
list:
- 1.10
- 255
- a ü
- z: 1000
  a: []
";
    assert_every_form("app.yml", text, &NESTED_KEYS, "line 2: `db/none` is null").await;
}

#[tokio::test]
async fn scalars_keep_their_spelling_and_aliases_are_resolved() {
    let text = "a: &a {country: no, mode: &mode 0755}
b: &b {mode: 1, null: 'null'}
c:
  country: se
  <<: [*a, *b]
'<<': !!str
list: [no, *mode, '1', !!str 2, ! 3, true, ~, {<<: *a, country: -1}]
";
    let expected = [
        ("a/country", "no"),
        ("a/mode", "0755"),
        ("b/mode", "1"),
        ("b/null", "null"),
        ("c/country", "se"),
        ("c/mode", "0755"),
        ("c/null", "null"),
        ("<<", ""),
        (
            "list",
            r#"["no","0755","1","2","3",true,null,{"country":-1,"mode":"0755"}]"#,
        ),
    ];
    assert_keys(&Cluster::single().await, "a.yaml", text, &expected).await;
}

#[tokio::test]
async fn booleans_in_lists_are_booleans_and_all_nulls_share_a_warning() {
    let text =
        "a: False\nb: [True, {c: FALSE}, 'False', 'no']\nd: [{e: Off}]\nf:\ng: ~\nh: [1, .5]";
    let expected = [
        ("a", "False"),
        ("b", r#"[true,{"c":false},"False","no"]"#),
        ("d", r#"[{"e":"Off"}]"#),
        ("h", r#"[1,".5"]"#),
    ];
    let warnings = assert_keys(&Cluster::single().await, "a.yml", text, &expected).await;
    assert_eq!(warnings.matches("warning").count(), 3, "{warnings}");
    for part in [
        "line 3: `Off`",
        "line 6: `.5`",
        "line 4: `f` is null",
        "further nulls: 1",
        "--prune",
    ] {
        assert!(warnings.contains(part), "{warnings}");
    }
}

#[tokio::test]
async fn empty_documents_are_ignored_and_a_flag_chooses_among_the_others() {
    let cluster = Cluster::single().await;
    assert_keys(
        &cluster,
        "a.yml",
        "---\n# note\n---\na: 1\n---\n",
        &[("a", "1")],
    )
    .await;
    save(
        &cluster,
        "b.yml",
        "a: [!vault x, {b: 1}]\n---\n---\nb: 2\n---\nc: 3",
    );
    conclave(&cluster, "apply b.yml app --document 2", 0).await;
    assert_folder(&cluster, "app/", "value", &[("b", "2")]).await;
    let refused = conclave(&cluster, "apply b.yml app --document 4", 65).await;
    refused.assert_refused(&["no document 4", "has 3"]);
    save(&cluster, "c.toml", "a = 1");
    let refused = conclave(&cluster, "apply c.toml app --document 1", 65).await;
    refused.assert_refused(&["for YAML"]);
}

#[tokio::test]
async fn bad_yaml_is_refused_with_its_line() {
    let (open, close) = ("[".repeat(40), "]".repeat(40));
    let cases = [
        ("a: 1\n---\nb: 2", "--document N; to store the file whole"),
        ("a: {b: 1}\n'a': {c: 1}", "twice"),
        ("a:\n- {b: 1, b: 2}", "twice"),
        ("a: 1\nb: !vault |\n  text", "`!vault`"),
        ("a: 1\nb: !If\n- c", "`!If`"),
        ("a: 1\nb: *c", "anchor"),
        ("a: &a\n  b: *a", "its own anchor"),
        ("a: &a 1\n<<: *a", "merge key"),
        ("a: 1\nb: {{ c }}", "template"),
        ("a: 1\nb: c: d", "not valid YAML"),
        ("a:\u{a0}1\nb: 2", "no-break space"),
        (&format!("\na: {}", "[".repeat(20_000)), "deeper"),
        ("\n- a", "mapping"),
        (&format!("a:\n{}1", "- ".repeat(20_000)), "deeper"),
        (
            &format!("a: &a {open}{close}\nb: {open}*a{close}"),
            "deeper",
        ),
    ];
    assert_refusals("a.yaml", &cases).await;
}
