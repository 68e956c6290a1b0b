//! An INI file as a source: sections are folders. The rules are those of Python's `configparser`,
//! but quotes around a value are removed, and nothing is inherited or substituted.

use configparser::ini::Ini;

use super::collector::KeyCollector;
use super::error::SourceError;
use super::{SourceValue, at_line, folder_name};

const COMMENT_MARKS: [char; 2] = ['#', ';'];

enum IniLine {
    Section(String),
    Entry(String, Option<String>),
}

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), SourceError> {
    let mut parser = Ini::new_cs();
    parser.set_inline_comment_symbols(Some(&[]));
    let mut lines = (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim_start().starts_with(COMMENT_MARKS))
        .peekable();
    let mut folder = String::new();
    while let Some((number, line)) = lines.find(|(_, line)| !line.trim().is_empty()) {
        if line.starts_with("!include") {
            keys.warn(|| at_line(number, "included files are not read"));
            continue;
        }
        let (name, value) = match parse_line(&mut parser, line.trim()) {
            Some(IniLine::Section(name)) => {
                folder = folder_name(&name);
                continue;
            }
            Some(IniLine::Entry(name, Some(mut value))) => {
                let continues = |next: &str| next.trim().is_empty() || indent(next) > indent(line);
                if has_colon_in_name(line) {
                    keys.warn(|| format!("line {number}: the name `{name}` ends at the `:`, although some programs read it up to the `=`"));
                }
                let has_value = !value.is_empty();
                while let Some((further, next)) = lines.next_if(|(_, next)| continues(next)) {
                    // Python's own lists start in the line below an empty value.
                    let is_apart = value.trim().is_empty() && further > number + 1;
                    if is_one_space_deeper(next, line)
                        || ((has_value || is_apart) && is_setting(next.trim()))
                    {
                        keys.warn(|| format!("line {further}: this line is indented, so it continues the value of `{name}`; remove the indentation if it is a setting"));
                    }
                    value.extend(["\n", next.trim()]);
                }
                (name, value)
            }
            Some(IniLine::Entry(name, None)) if !folder.is_empty() && is_switch(&name) => {
                keys.warn(|| format!("line {number}: `{name}` has no value, and becomes empty"));
                (name, String::new())
            }
            _ => {
                return Err(SourceError::Other(at_line(
                    number,
                    "not valid INI: expected [section] or name = value",
                )));
            }
        };
        let (name, written) = (format!("{folder}{name}"), value.trim_end());
        let quoted = within_quotes(written);
        if quoted.is_none() && has_comment(written) {
            keys.warn(|| format!("line {number}: the value of `{name}` is stored with its `#` or `;`; give a comment its own line, or put the value in quotes"));
        }
        keys.add(
            name.as_bytes(),
            SourceValue::plain(quoted.unwrap_or(written)),
        )
        .map_err(|error| error.at_line(number))?;
    }
    Ok(())
}

/// The library gets single lines. In a whole file, it would hide repeated names, and take a
/// value's further line for a section if it starts with `[`.
fn parse_line(parser: &mut Ini, mut line: &str) -> Option<IniLine> {
    if line.starts_with('[') {
        let mut splits = line
            .match_indices(']')
            .map(|(end, _)| line.split_at(end + 1));
        line = splits.find(|(_, rest)| is_line_end(rest))?.0;
    }
    let (section, entries) = parser.read(line.to_owned()).ok()?.into_iter().next()?;
    match entries.into_iter().next() {
        Some((name, value)) => Some(IniLine::Entry(name, value)),
        None if section.is_empty() || section.starts_with('[') => None,
        None => Some(IniLine::Section(section)),
    }
}

fn indent(line: &str) -> usize {
    line.chars().take_while(|it| it.is_whitespace()).count()
}

/// Returns true for a name that may stand alone, such as `skip-networking` in `my.cnf`.
fn is_switch(name: &str) -> bool {
    name.chars()
        .all(|it| it.is_alphanumeric() || "-_.".contains(it))
}

/// Returns true for the space that stays when somebody removes the `#` of `# name = value`.
fn is_one_space_deeper(next: &str, line: &str) -> bool {
    let depth = indent(line);
    indent(next) == depth + 1 && next.chars().nth(depth) == Some(' ') && !next.trim().is_empty()
}

/// Returns true for `name = value`, `name: value`, `[section]` and `skip-networking`, but not for
/// `flask==3.0`, `--cov=src` or a URL.
fn is_setting(line: &str) -> bool {
    let (name, rest) = line.split_at(line.find(['=', ':']).unwrap_or(line.len()));
    let is_name =
        name.starts_with(char::is_alphabetic) && name.split([' ', '\t', '[', ']']).all(is_switch);
    match rest.as_bytes() {
        [] if line.starts_with('[') => line.ends_with(']'),
        [] => is_name && is_switch(name) && name.contains(['-', '_']),
        [b'=', b'=', ..] => false,
        [b'=', ..] | [b':', b' ', ..] => is_name,
        _ => false,
    }
}

/// Returns true for `LogLevel:Default=Information`, but not for `name: a=b` or `url:http://a?b=c`.
fn has_colon_in_name(line: &str) -> bool {
    let name = line.split_once('=').unwrap_or_default().0.trim();
    name.contains(':') && name.split(':').all(is_switch)
}

fn is_line_end(rest: &str) -> bool {
    rest.is_empty() || (rest.trim_start().starts_with(COMMENT_MARKS) && !rest.contains('\n'))
}

fn has_comment(value: &str) -> bool {
    let mut words = value.split_whitespace().skip(1);
    words.any(|word| word.starts_with(COMMENT_MARKS))
}

/// Returns the content of a value that is one quoted string. `"a";"b"` is not.
fn within_quotes(value: &str) -> Option<&str> {
    let quote = value.chars().next().filter(|it| matches!(it, '"' | '\''))?;
    let (content, rest) = value[1..].split_once(quote)?;
    (is_line_end(rest) && !rest.starts_with(COMMENT_MARKS)).then_some(content)
}
