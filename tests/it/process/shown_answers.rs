//! Compares a command's output with the answer that the manual shows below it, as a `# ` line.
//!
//! `…` stands for any text. So does the value of a field that differs from run to run.

const VARYING_FIELDS: [&str; 4] = ["revision\":", "context\":", "session\":", "token\":"];

/// Returns whether one line of `output` is the `shown` answer.
pub(super) fn is_in(output: &str, shown: &str) -> bool {
    let mut pattern = String::new();
    for field in shown.split_inclusive([',', '}']) {
        match VARYING_FIELDS
            .iter()
            .find_map(|name| Some(field.find(name)? + name.len()))
        {
            Some(value) => pattern.extend([&field[..value], "…", &field[field.len() - 1..]]),
            None => pattern.push_str(field),
        }
    }
    output.lines().any(|line| matches(line, &pattern))
}

fn matches(text: &str, pattern: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else {
        return text == pattern;
    };
    text.strip_prefix(start).is_some_and(|rest| {
        let mut ends = (0..=rest.len()).filter_map(|at| rest.get(at..));
        ends.any(|end| matches(end, pattern))
    })
}

#[test]
fn only_revisions_and_omissions_may_differ() {
    let output = "a: 1\r\n{\"key\":\"a\",\"revision\":17,\"version\":1}";
    for (shown, is_right) in [
        ("a: 1", true),
        (r#"{"key":"a","revision":3,"version":1}"#, true),
        (r#"{"key":"a",…}"#, true),
        (r#"{"key":"a","revision":3,"version":2}"#, false),
        (r#"{"key":"a","mod_revision":3,"version":1}"#, false),
        ("a:", false),
    ] {
        assert_eq!(is_in(output, shown), is_right, "{shown}");
    }
}
