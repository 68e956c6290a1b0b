//! Tests of the rule for JSON and YAML, and of the faults that it finds.

use super::{
    ValueFormat::{Json, Yaml},
    *,
};

/// Neither JSON nor YAML.
const BROKEN: &str = "name: a\nlimits: [1, 2\n  max";

fn record(text: &str, content_type: &str) -> KeyRecord {
    KeyRecord::new(
        text.into(),
        content_type.to_owned(),
        RecordStamps::default(),
    )
}

fn loss(name: &str, old: &str, new: &str) -> Option<SyntaxLoss> {
    SyntaxLoss::of(name, Some(&record(old, "text/plain")), Some(new))
}

fn fault(name: &str, text: &str) -> Option<String> {
    Some(SyntaxRule::of(name, None).fault(text)?.sentence())
}

#[test]
fn a_new_key_that_will_be_stored_as_json_is_checked_as_json() {
    let twice = Some(r#"{"a":1,"a":2}"#);
    assert!(SyntaxLoss::of("app/limits", None, twice).is_some());
    assert_eq!(SyntaxLoss::of("app/limits.txt", None, twice), None);
    assert_eq!(SyntaxLoss::of("app/limits", None, Some("{a")), None);
}

#[test]
fn the_name_decides_then_the_content_type_then_the_old_value() {
    for (name, content_type, old, format) in [
        ("a.json", "text/plain", "", Some(Json)),
        ("A.JSON", "application/yaml", "", Some(Json)),
        ("a.YML", "text/plain", "- milk", Some(Yaml)),
        ("a.yaml", "application/json", "{}", Some(Yaml)),
        ("a", "application/json", "", Some(Json)),
        ("a", "Application/LD+JSON; charset=utf-8", "17", Some(Json)),
        ("a", "text/x-yaml", "", Some(Yaml)),
        ("a", "application/json", "port: 1", Some(Yaml)),
        ("a", "text/plain", "[1]", Some(Json)),
        ("a", "text/plain", "\u{feff}{}", Some(Json)),
        ("a", "text/plain", "\u{feff}port: 1\r\n", Some(Yaml)),
        ("a", "application/x-ndjson", "", None),
        ("a.json/b", "text/plain", "", None),
        ("json", "text/plain", "17", None),
    ] {
        let old = record(old, content_type);
        assert_eq!(
            SyntaxRule::of(name, Some(&old)).format,
            format,
            "{name} {old:?}"
        );
        let asked = SyntaxLoss::of(name, Some(&old), Some(BROKEN));
        let asked = asked.map(|it| {
            if matches!(it, SyntaxLoss::Json(_)) {
                Json
            } else {
                Yaml
            }
        });
        assert_eq!(asked, format, "{name} {old:?}");
        assert_eq!(
            SyntaxLoss::of(name, Some(&old), None).is_some(),
            format.is_some()
        );
    }
}

#[test]
fn settings_that_stop_being_yaml_get_a_question() {
    for old in [
        "replicas: 3",
        "db:\r\n  host: a b\r\n",
        "# Hosts\n- name: a\n- name: b\n",
        "---\na: &x 1\nb: *x\n---\nc: !Ref d\n---\n",
        "alert: down\ntext: \"{{ $labels.job }}\"\n",
    ] {
        assert!(
            matches!(loss("app", old, BROKEN), Some(SyntaxLoss::Yaml(_))),
            "{old}"
        );
        assert_eq!(loss("app", "a: 1", old), None, "{old}");
    }
}

#[test]
fn other_text_gets_no_question() {
    for old in [
        "",
        "hello\nworld",
        "Note: call Ada",
        "Shopping:",
        "Dear Ada: hello\nBest wishes: Bob",
        "- milk\n- eggs",
        "[db]\nhost = a\n",
        "URL=http://a\nTEXT=b: c",
        "---\ntitle: a\ndate: b\n---\nSome text.",
        "name: {{ .Name }}\nport: 1",
        "{% if a %}\nb: 1\n{% endif %}",
        BROKEN,
    ] {
        assert_eq!(loss("app", old, BROKEN), None, "{old}");
    }
    for name in ["mail.txt", "a.json.TPL", "a.yaml.j2", "log.jsonl"] {
        for old in ["From: a\nTo: b", "{}", ""] {
            let old = record(old, "application/json");
            assert_eq!(
                SyntaxLoss::of(name, Some(&old), Some(BROKEN)),
                None,
                "{name}"
            );
            assert_eq!(
                SyntaxRule::of(name, Some(&old)).fault(BROKEN),
                None,
                "{name}"
            );
        }
    }
}

#[test]
fn what_apply_accepts_without_a_warning_gets_no_question() {
    for (name, text) in [
        ("tsconfig.json", "// A note\n{\"a\": 1,}"),
        ("a.json", "{\"port\": ${PORT}}"),
        ("a.yml", "version: @project.version@"),
        ("a.toml", "[db]\nport = 1"),
    ] {
        assert_eq!(SyntaxLoss::of(name, None, Some(text)), None, "{text}");
        assert!(loss(name, text, BROKEN).is_some(), "{text}");
    }
}

#[test]
fn toml_is_checked_by_its_name() {
    let asked = loss("a.toml", "a = 1", "a = 1\nb = word");
    assert!(matches!(asked, Some(SyntaxLoss::Toml(text)) if text.starts_with("Line 2")));
    assert_eq!(content_type("a.toml", "[1]"), "text/plain");
}

#[test]
fn a_template_has_no_faults() {
    for (name, template) in [
        ("a.yaml", "{{- if .On }}\na: 1\n{{- end }}"),
        ("a.yaml", "a: {{ .A }}\na: {{ .B }}"),
        ("a.yaml", "a: \"{{ include \"b\" . }}\""),
        ("a.json", r#"{"a\"": {{ .A }}}"#),
        ("a.json", r#"{"a": {{ key "b" }}}"#),
        ("a.json", "[{% if a %}1{% endif %}]"),
    ] {
        assert_eq!(
            SyntaxLoss::of(name, None, Some(template)),
            None,
            "{template}"
        );
        let rule = SyntaxRule::of(name, Some(&record(template, "")));
        assert!(
            rule.format.is_some() && rule.fault(BROKEN).is_none(),
            "{template}"
        );
        assert_eq!(loss(name, template, BROKEN), None, "{template}");
    }
    for mistake in [r#"{{"a": 1}"#, r#"{"a": "Hi {{name}}",}"#] {
        assert!(loss("a.json", "", mistake).is_some(), "{mistake}");
    }
}

#[test]
fn a_value_that_was_broken_is_marked_but_gets_no_question() {
    for (name, old) in [
        ("a.json", "{\"a\": 1,}"),
        ("a", "{\"a\": 1, \"a\": 2}"),
        ("a.yaml", BROKEN),
        ("a", "a: 1\na: 2"),
    ] {
        assert_eq!(loss(name, old, old), None, "{old}");
        assert!(
            SyntaxRule::of(name, Some(&record(old, "")))
                .fault(old)
                .is_some(),
            "{old}"
        );
    }
}

#[test]
fn a_new_key_may_be_empty_but_json_may_not_become_so() {
    assert_eq!(SyntaxLoss::of("a.json", None, Some("")), None);
    assert!(loss("a.json", "{}", "").is_some());
    assert_eq!(loss("a.yaml", "a: 1", ""), None);
}

#[test]
fn json_may_keep_a_byte_order_mark_but_not_gain_one() {
    assert_eq!(loss("a.json", "\u{feff}{}", "\u{feff}[]"), None);
    assert!(loss("a.json", "{}", "\u{feff}[]").is_some());
    assert_eq!(loss("a.yaml", "a: 1", "\u{feff}a: 2"), None);
}

#[test]
fn a_fault_names_its_place() {
    let found = SyntaxRule::of("limits.json", None)
        .fault("{\"a\": 1,}")
        .unwrap();
    assert_eq!(found.message, "Expected a quoted name.");
    assert_eq!(
        found.sentence(),
        "Line 1, column 9: expected a quoted name."
    );
    assert!(
        fault("a.yaml", "a: 1\nb: c: d\n")
            .unwrap()
            .starts_with("Line 2, column ")
    );
    assert!(
        fault("a.yaml", "a: 1\nb: [c")
            .unwrap()
            .starts_with("Line 2, column ")
    );
}

#[test]
fn a_mapping_may_not_have_a_name_twice() {
    for (name, text, place, first) in [
        (
            "a.yaml",
            "# é\na:\n  b: 1\nc: 2\na:\n  d: 3",
            "5, column 1",
            2,
        ),
        ("a.yaml", "\u{feff}a: 1\r\n\"a\": 2\r\n", "2, column 1", 1),
        ("a.yaml", "- b: 1\n- 'a': 1\n  a: 2", "3, column 3", 2),
        ("a.yaml", "a: 1\n---\nb: {a: 1, a: 2}", "3, column 11", 3),
        (
            "a.json",
            "{\"a\": {\"a\": 1},\n \"a\": 2}",
            "2, column 2",
            1,
        ),
        (
            "a.json",
            "[{\"a\": 1},\n{\"a\": 1, \"\\u0061\": 2}]",
            "2, column 10",
            2,
        ),
    ] {
        let expected = format!("Line {place}: “a” is already set on line {first}.");
        assert_eq!(fault(name, text), Some(expected), "{text}");
        assert!(loss(name, "{}", text).is_some(), "{text}");
    }
    for (name, text) in [
        ("a.yaml", "a:\n  a: a\nb:\n  a: a\nA: 1"),
        ("a.yaml", "- a: 1\n- a: 2\n- a\n- a"),
        ("a.yaml", "a: 1\n---\na: 2"),
        ("a.yaml", "a: |\n  b: 1\n  b: 2\n# a: 3"),
        ("a.yaml", "a: &a {c: 1}\nb:\n  <<: *a\n  <<: *a\n  c: 2"),
        (
            "a.json",
            r#"{"a": "a", "b": [{"a": 1}, {"a": ["a", "a"]}]}"#,
        ),
    ] {
        assert_eq!(fault(name, text), None, "{text}");
    }
}

#[test]
fn a_large_value_is_fully_checked_only_when_it_is_saved() {
    let long = "x".repeat(MAX_LIVE_CHECK_BYTES);
    for (name, text) in [
        ("a.yaml", format!("a: {long}\na: 1")),
        ("a.json", format!(r#"{{"a": "{long}", "a": 1}}"#)),
    ] {
        assert_eq!(fault(name, &text), None);
        assert!(loss(name, "{}", &text).is_some());
    }
    assert!(fault("a.json", &format!("[\"{long}\",]")).is_some());
}

#[test]
fn a_new_key_gets_the_content_type_of_its_format() {
    for (name, text, expected) in [
        ("limits.json", "{\"a\": 1,}", "application/json"),
        ("app.yml", "{}", "application/yaml"),
        ("limits", "{}", "application/json"),
        ("notes.txt", "{}", "text/plain"),
        ("port", "17", "text/plain"),
    ] {
        assert_eq!(content_type(name, text), expected, "{name}");
    }
}
