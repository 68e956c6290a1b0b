//! Separates a file's code from its test modules. Relies on rustfmt's indentation.

/// Returns the numbered lines that are not part of a `#[cfg(test)]` module. Other test-only items,
/// and everything after a test module, stay in.
pub(super) fn without(text: &str) -> Vec<(usize, &str)> {
    let lines: Vec<_> = (1..).zip(text.lines()).collect();
    let mut code = Vec::new();
    let mut rest = &lines[..];
    while let Some(first) = rest.first() {
        let length = test_module_length(rest).unwrap_or_else(|| {
            code.push(*first);
            1
        });
        rest = &rest[length..];
    }
    code
}

/// Returns the number of lines of the test module that `lines` begins with, if any.
fn test_module_length(lines: &[(usize, &str)]) -> Option<usize> {
    let indent = lines[0].1.strip_suffix("#[cfg(test)]")?;
    let at_indent =
        |line: &str, test: fn(&str) -> bool| line.strip_prefix(indent).is_some_and(test);
    // Further attributes and comments may stand between the attribute and its item.
    let begins_item = |rest: &str| rest.starts_with(char::is_alphabetic);
    let item = lines
        .iter()
        .position(|(_, line)| at_indent(line, begins_item))?;
    let head = lines[item].1;
    if !head.split_whitespace().take(2).any(|word| word == "mod") {
        return None;
    }
    if !head.ends_with('{') {
        return Some(item + 1);
    }
    let end = lines
        .iter()
        .position(|(_, line)| at_indent(line, |rest| rest == "}"))?;
    Some(end + 1)
}

#[test]
fn code_before_between_and_after_test_modules_is_checked() {
    let text = "\
#[cfg(test)]
mod tests;
use a;
#[cfg(test)]
fn helper() {}
#[cfg(test)]
#[expect(x)]
pub(crate) mod more {
    fn inner() {
    }
}
fn last() {}";
    let numbers: Vec<_> = without(text).iter().map(|(number, _)| *number).collect();
    assert_eq!(numbers, [3, 4, 5, 12]);
}
