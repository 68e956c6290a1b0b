//! Tests of what parses, what is in doubt, and what is broken.

use super::ValueFormat::{Json, Toml, Yaml};
use super::*;

#[test]
fn what_real_programs_read_has_no_fault() {
    for (format, text) in [
        (Json, "// é\n{\"a\": [1,], /* b */ \"c\": \"//\",\r\n}"),
        (Json, "// Nothing is set.\n"),
        (Json, "{\"a\": ${A:-${B}}, \"b\": $B_1, \"c\": $(C)} // d"),
        (Json, r#"{"a": @app.port@, "b": "{{ b }}"}"#),
        (Yaml, ""),
        (Yaml, "---\na: 1\n---\na: 2\n...\n---\n"),
        (Yaml, "a: !Ref b\nc: !reference [.d, e]\nf: !vault |\n  1"),
        (Yaml, "a: &a {b: 1}\nc:\n  <<: *a\n  <<: *a"),
        (Yaml, "a: ${A:1}\nb: {{ b }}\nc: \"{{ c }}/d\""),
        (Yaml, "version: @project.version@\nhosts: [${A}, ${B}]"),
        (Yaml, "${A}: @a@\n${B}: 2"),
        (Yaml, "<% if a\n %>\nb: <%= c ? \"d\" : 1 %>\n<% end %>"),
        (Yaml, "a: |\n  <<<<<<< HEAD\n  =======\n  >>>>>>> b"),
        (Toml, ""),
        (Toml, "[[a]]\nb = 1979-05-27\n[[a]]\nb = { c = inf }"),
        (Toml, "[db.${ONE}]\n[db.${TWO}]\n$A = 1\n$B = 2"),
        (Toml, "port = ${PORT}\nhosts = [$HOST]"),
        (Toml, "a = ${A_NAME_WITH_MORE_LETTERS_THAN_A_NUMBER_HAS}"),
    ] {
        assert_eq!(check(format, text).map(|it| it.doubt), Ok(None), "{text}");
    }
}

#[test]
fn what_only_some_programs_read_is_in_doubt() {
    for (format, text) in [
        (Json, "{\"a\": 1,\n}"),
        (Json, "{\"a\": 1,\n\"a\": 2}"),
        (Json, "{\"a\": 1, // b\n\"a\": 2}"),
        (Json, "{\"a\": 1}\n{\"a\": 2}\n"),
        (Yaml, "a: 1\na: 2"),
        (Yaml, "é: 1\na: \"b\"# c"),
        (Yaml, "é: 1\na: [1]# c\nb: [2]# d"),
        (Yaml, "é: @a@\na: [cat, -]"),
        (Yaml, "a: [\n\tb,\n\t{\n\t\tc: -}\n]"),
    ] {
        let doubt = check(format, text).unwrap().doubt;
        assert_eq!(doubt.map(|it| it.line), Some(2), "{text}");
    }
}

#[test]
fn a_broken_text_has_the_line_of_its_fault() {
    for (format, text) in [
        (Json, "\n"),
        (Json, "{\"a\": 1\n\"b\": 2}"),
        (Json, "// a\n{\"b\": 1"),
        (Json, "{\"a\": [1,\n,]}"),
        (Json, "{}\n/* open"),
        (Json, "{\"a\": ${A},\n\"b\" 2}"),
        (Json, "\n{\"a\": \"${A\" \"b\": {}, \"c\": \"}\"}"),
        (Json, "{\"a\":\n{{ .A }}}"),
        (Yaml, "a: 1\nb: [c"),
        (Yaml, "a: @a@\nb: c: d"),
        (Yaml, "a: 1\nb: *absent"),
        (Yaml, "a: [\"b\", -]# c\nd: e: f"),
        (Yaml, "a: [\n\tb, *absent]"),
        (Yaml, "a:\n\tb: 1"),
        (Yaml, "a: 1\nb: {{ dir }}/c"),
        (Yaml, "# a\n<<<<<<< HEAD\n- b\n=======\n- c\n>>>>>>> d"),
        (Yaml, "a\r\n>>>>>>>\r\n"),
        (Toml, "a = 1\na = 2"),
        (Toml, "[db.${ONE}]\n[db.${ONE}]"),
        (Toml, "a = ${A}\nb = word"),
    ] {
        let line = check(format, text).map_err(|it| it.line);
        assert_eq!(line, Err(2), "{text}");
    }
}

#[test]
fn the_repairs_of_a_large_text_are_limited() {
    let comment = "#".repeat(REPARSED_BYTES / 4);
    let text = format!("a: [-]\nb: [-]\nc: [-]\nd: [-]\ne: 1\n{comment}");
    assert_eq!(check(Yaml, &text).map_err(|it| it.line), Err(4));
}

#[test]
fn only_the_last_ending_states_a_format() {
    for (name, format) in [
        ("a.JSON", Some(Json)),
        ("a.jsonc", Some(Json)),
        ("a/b.yml", Some(Yaml)),
        ("a.json.toml", Some(Toml)),
        ("a.yaml.j2", None),
        ("a.json/b", None),
        ("json", None),
    ] {
        assert_eq!(ValueFormat::by_name(name), format, "{name}");
    }
}
