//! Finds the secrets of a text in one pass over its words and signs.

use std::ops::Range;

use super::extent::{LineState, indented, line_length, value_length};
use super::signs::Certainty::{self, Doubtful, Sure};
use super::signs::NameKind::{self, Description, Likely, Lookup, Mention, Possible, Secret};
use super::signs::{
    is_generated_key, is_one_of, is_opaque, is_random, judge, judge_word, name_kind,
};

/// Looking ahead may read the text this many times, plus [`SPARE_BYTES`], so the time stays linear.
const MAX_READS: usize = 8;
const SPARE_BYTES: usize = 1 << 20;
/// Programs, each with its option for a password.
const PASSWORD_OPTIONS: &str = "mysql-p mysqladmin-p mysqldump-p sshpass-p redis-cli-a curl-u";
/// The longest password with spaces in a login, bytes.
const SPACED_BYTES: usize = 256;
const QUOTES: [char; 3] = ['"', '\'', '\\'];
const BLANKS: [char; 2] = [' ', '\t'];

/// A part of the text to mask, with its name. Spans may overlap.
pub(super) struct SecretSpan<'a>(pub &'a str, pub Certainty, pub Range<usize>);
type JudgedName<'a> = (&'a str, NameKind);
/// The text from a value to the end, its line, and the signs that end it early.
type ValueStart<'a> = (&'a str, LineState, &'static [u8]);

#[derive(Default)]
struct SecretSearch<'a> {
    text: &'a str,
    findings: Vec<SecretSpan<'a>>,
    /// Bytes that looking ahead has read.
    read: usize,
    line: LineState,
    previous_word: &'a str,
    /// The halves of `{name: DB_PASSWORD, value: a}`, which come in either order, and their depth.
    pair: (Option<JudgedName<'a>>, Option<ValueStart<'a>>, usize),
    /// The position after the last space, double quote or `://`, where a login may begin.
    login_start: usize,
    /// The position after the colon of a login that may have spaces, and how sure its password is.
    password_start: Option<(usize, Certainty)>,
    /// The value of the last field or list item, which may be a sentence about a secret.
    field: Option<ValueStart<'a>>,
    /// The entry of [`PASSWORD_OPTIONS`] for this line's program.
    program: &'static str,
    is_comment_doubtful: bool,
}

/// Returns `None` if the text is too tangled to search in linear time.
pub(super) fn search(text: &str) -> Option<Vec<SecretSpan<'_>>> {
    let (mut search, mut at) = (SecretSearch::default(), 0);
    search.text = text;
    search.begin_line(0);
    while at < text.len() {
        let is_in_word = |it: &&u8| it.is_ascii_alphanumeric() || b"_-.".contains(it);
        let end = at + text.as_bytes()[at..].iter().take_while(is_in_word).count();
        if end == at {
            search.sign(at);
        } else if &text[at..end] != "-" {
            search.word(&text[..at], &text[at..end], &text[end..]);
            (search.previous_word, search.line.is_begun) = (&text[at..end], true);
        }
        at = end.max(at + 1);
        if search.read > MAX_READS * text.len() + SPARE_BYTES {
            return None;
        }
    }
    Some(search.findings)
}

impl<'a> SecretSearch<'a> {
    /// Notes the first `length` bytes of `rest`, which reaches to the end of the text.
    fn add(&mut self, name: &'a str, rest: &str, length: usize, certainty: Option<Certainty>) {
        self.read += length;
        let start = self.text.len() - rest.len();
        let range = start..start + rest[..length].trim_ascii_end().len();
        if let Some(certainty) = certainty.filter(|_| !range.is_empty()) {
            self.findings.push(SecretSpan(name, certainty, range));
        }
    }

    fn add_value(&mut self, name: JudgedName<'a>, (rest, line, stops): ValueStart<'_>) {
        let (length, read) = value_length(rest, line, stops);
        self.read += read - length;
        self.add(name.0, rest, length, judge(name, &rest[..length]));
    }

    fn begin_line(&mut self, start: usize) {
        let (indentation, rest) = indented(&self.text[start..]);
        self.line = LineState::default();
        (self.line.start, self.line.depth) = (start, indentation.len());
        self.is_comment_doubtful &= rest.starts_with(['#', '\n']);
        self.password_start = None;
        if indentation.contains('-') {
            self.field = Some((rest, self.line, b""));
        }
        let is_item = indentation.contains('-') || rest.starts_with('[');
        let is_outside = indentation.len() < self.pair.2 + usize::from(is_item);
        if is_outside && !rest.starts_with(['\r', '\n', '#']) {
            self.pair = (None, None, 0);
        }
    }

    fn sign(&mut self, at: usize) {
        let (text, (before, rest)) = (self.text, self.text.as_bytes().split_at(at));
        let word = |from: usize, end: char| {
            let mut parts = text[from..].split([end, ' ', '"', '\'', '<', '\n']);
            parts.next().unwrap_or_default()
        };
        match rest {
            [b'\r' | b'\n', ..] => {
                if !before.ends_with(b"\\") && !before.ends_with(b"\\\r") {
                    self.program = "";
                }
                self.begin_line(at + 1);
            }
            [b'"', ..] if !before.ends_with(b"\\") => {
                self.password_start.take_if(|_| self.line.is_quoted);
                self.line.is_quoted ^= true;
            }
            [b'{' | b'<', ..] if !self.line.is_quoted => self.pair.1 = None,
            [b'}', ..] | [b'/', b'>', ..] if !self.line.is_quoted => self.pair = (None, None, 0),
            [b'@', ..] => self.login(&text[self.login_start..at], &text[at + 1..]),
            [b'#', ..] if before.last().is_none_or(u8::is_ascii_whitespace) => self.comment(at + 1),
            [b'$', b'2' | b'5' | b'6' | b'a' | b'y', ..] => {
                let hash = word(at, ';');
                self.add("", &text[at..], hash.len(), judge_word(hash));
            }
            [b':', b'/', b'/', ..] => {
                (self.login_start, self.password_start) = (at + 3, None);
                let url = word(at + 3, ',');
                let is_hook = url.contains("hook") && url.rsplit('/').take(2).any(is_random);
                let is_hook = is_hook || url.starts_with("hooks.") || url.contains("org/bot");
                self.add("", &text[at + 3..], url.len(), is_hook.then_some(Sure));
            }
            [b':', next, ..] if self.password_start.is_none() && !b" \"".contains(next) => {
                let (scheme, user) = text[..at].split_at(self.login_start.min(at));
                let is_url = scheme.ends_with("://") && !user.contains(['/', '[', '{', '@']);
                let is_sure = is_url && next.is_ascii_alphabetic();
                self.password_start = Some((at + 1, if is_sure { Sure } else { Doubtful }));
            }
            _ => {}
        }
        self.line.is_begun |= b"{[<".contains(&rest[0]);
        if b" \t\r\n\"".contains(&rest[0]) {
            self.login_start = at + 1;
        }
    }

    /// Masks comments that mention a secret or stand beside one, as they may tell an earlier one.
    fn comment(&mut self, start: usize) {
        if std::mem::replace(&mut self.line.has_comment, true) {
            return;
        }
        let rest = self.text[start..].trim_start_matches(BLANKS);
        let (length, line) = (line_length(rest), self.line.start);
        self.is_comment_doubtful |= self.findings.last().is_some_and(|it| it.2.end > line)
            || name_kind(&rest[..length]).is_some_and(|kind| kind < Possible);
        let certainty = self.is_comment_doubtful.then_some(Doubtful);
        self.add("", rest, length, certainty);
    }

    /// Reads what stands before an `@`, as in `redis://:a@db`, `https://a@git`, `app:a@tcp(db)`
    /// and `jdbc:oracle:thin:scott/a@db`. A password may have any sign, also a further `@`.
    fn login(&mut self, login: &'a str, host: &str) {
        self.read += login.len();
        let end = self.login_start + login.len();
        if let Some((start, certainty)) = self.password_start
            && start < self.login_start
            && end - start <= SPACED_BYTES
            && self.text[start..end].contains([' ', '"'])
        {
            self.add("@", &self.text[start..], end - start, Some(certainty));
        }
        let before = &self.text[..self.login_start];
        let has_scheme = before.ends_with("://");
        let sign = [':', '/'][usize::from(login.contains("jdbc:oracle:"))];
        let (user, password) = login.split_once(sign).unwrap_or(("", login));
        let after_digits = password.trim_start_matches(char::is_numeric);
        let is_port = password.len() > after_digits.len() + 1 && after_digits.starts_with('/');
        let is_web = before.ends_with("https://") || before.ends_with("http://");
        let kind = match () {
            () if host.starts_with("sha256:") => return,
            () if !has_scheme && is_one_of(user, "mailto sip npm") => return,
            () if user.contains('/') || (user.contains('<') && !user.contains('>')) => return,
            () if password == login && (!has_scheme || login.contains('/')) => {
                self.login_start += login.len();
                return;
            }
            () if password == login => [Lookup, Secret][usize::from(is_web)],
            () if is_port && has_scheme => Lookup,
            () if has_scheme || sign == '/' || is_opaque(password) => Secret,
            () if host.starts_with("tcp(") || host.starts_with(['(', '/']) => Secret,
            () => Description,
        };
        let rest = &self.text[self.login_start + login.len() - password.len()..];
        self.add("@", rest, password.len(), judge(("", kind), password));
    }

    fn word(&mut self, before: &'a str, mut word: &'a str, rest: &'a str) {
        let from_word = &self.text[before.len()..];
        self.add("", from_word, word.len(), judge_word(word));
        if !word.starts_with('-') {
            let mut programs = PASSWORD_OPTIONS.split(' ');
            let program = programs.find(|it| it[..it.len() - 2] == *word);
            self.program = program.unwrap_or(self.program);
        } else if word.get(..2).is_some_and(|it| self.program.ends_with(it)) {
            let value = from_word[2..].trim_start_matches(BLANKS);
            self.add_value((self.program, Secret), (value, self.line, b" "));
        }
        // As in `API key: a`.
        let spaced = before.strip_suffix(' ').filter(|_| is_one_of(word, "key"));
        if let Some(earlier) = spaced.and_then(|it| it.strip_suffix(self.previous_word)) {
            word = &self.text[earlier.len()..before.len() + word.len()];
        }
        let assigned = self.assigned(word, before, rest);
        if rest.starts_with(": ") || rest.starts_with("\":") {
            self.field = assigned;
        }
        let is_unnamed_key = assigned.is_some_and(|it| is_generated_key(word, it.0));
        match name_kind(word).or(is_unnamed_key.then_some(Lookup)) {
            Some(kind) if !before.ends_with("</") => self.named((word, kind), before, rest),
            _ => {}
        }
        if !word.ends_with("Value") && !is_one_of(word, "value values val default data string") {
            return;
        }
        match (self.pair.0, assigned) {
            (Some(name), _) if before.ends_with('<') => {
                self.element(name, rest, word);
                self.pair.0 = None;
            }
            (Some(name), Some(value)) => self.add_value(name, value),
            (None, value @ Some(_)) => self.pair = (None, value, self.line.depth),
            _ => {}
        }
    }

    fn named(&mut self, name: JudgedName<'a>, before: &str, rest: &'a str) {
        let prefix = before.strip_suffix(':').unwrap_or(before);
        let is_tag = prefix.trim_end_matches(self.previous_word).ends_with('<');
        if is_tag && !rest.starts_with(':') {
            self.element(name, rest, name.0);
        } else if let Some(value) = self.assigned(name.0, before, rest) {
            // The settings below `auth:` have their own names, and `<add key="A"` gives a name.
            let is_group = value.0.starts_with(['\r', '\n', '{', '#']) || before.ends_with("<add ");
            if name.1 < Possible || !is_group {
                self.add_value(name, value);
            }
            return;
        } else if before.ends_with("name=\"") || before.ends_with("key=\"") {
            self.element(name, rest, "");
        } else {
            self.sentence(name, before.len());
            self.unassigned(name, before, rest);
        }
        let is_label = rest.starts_with(['"', '\'', '\\', ',', '}', '<', '\r', '\n']);
        if is_label || is_tag || rest.is_empty() || rest.starts_with(" #") {
            if let Some(value) = self.pair.1 {
                self.add_value(name, value);
            }
            self.pair = (Some(name), None, self.line.depth);
        }
    }

    /// Masks all of a field that mentions a secret at `at`, as in `note: a is the password`.
    fn sentence(&mut self, (name, kind): JudgedName<'a>, at: usize) {
        let is_mention = kind < Possible && !name.starts_with('-') && !self.line.has_comment;
        let Some((rest, line, stops)) = self.field.take_if(|_| is_mention) else {
            return;
        };
        let (length, read) = value_length(rest, line, stops);
        self.read += read;
        let words = rest[..length].split(" #").next().unwrap_or_default();
        if at < self.text.len() - rest.len() + length
            && words.trim_end().contains(' ')
            && !words.starts_with(['\r', '\n', '{', '[', '#'])
        {
            self.add_value((name, Description), (rest, line, stops));
        }
    }

    /// Returns the value after `name = `, `"name": ` or `['name'] => `.
    fn assigned(&self, name: &str, before: &str, rest: &'a str) -> Option<ValueStart<'a>> {
        let closed = rest.trim_start_matches(['"', '\'', '\\', ']']);
        let sign = closed.trim_ascii_start();
        let mut signs = ["=> ", ":= ", "=", ":"].iter();
        let value = signs.find_map(|it| sign.strip_prefix(it))?;
        let mut value = value.trim_start_matches(BLANKS);
        let (mut line, is_json) = (self.line, rest.starts_with('"'));
        line.is_quoted ^= is_json;
        if is_json && value.trim_ascii_start().starts_with(['[', '{']) {
            value = value.trim_ascii_start();
        }
        let is_flow = before.trim_end().ends_with(['{', '[', ',']) && sign.starts_with(": ");
        let stops: &[u8] = match () {
            () if name.starts_with('-') => b" ",
            () if line.is_begun && (is_json || is_flow) => b",}]",
            () => b"",
        };
        Some((value, line, stops))
    }

    /// Reads `requirepass a`, `[--password, a]`, `define('PASS', 'a')`, `the password is a`, and the
    /// section `[passwords]`.
    fn unassigned(&mut self, (name, kind): JudgedName<'a>, before: &str, rest: &'a str) {
        if rest.starts_with(']') && &before[self.line.start..] == "[" && kind == Secret {
            let length = rest[1..].find("\n[").unwrap_or(rest.len() - 1);
            return self.add(name, &rest[1..], length, Some(Sure));
        }
        let (closed, is_option) = (rest.trim_start_matches(QUOTES), name.starts_with('-'));
        let is_gap = |it| " \t,".contains(it) || (is_option && "\r\n\\".contains(it));
        let mut value = closed.trim_start_matches(is_gap);
        let is_sign = ["--", "}}", "| ", "&& "]
            .iter()
            .any(|it| value.starts_with(it));
        if value.len() == closed.len() || name.ends_with('.') || is_sign {
            return;
        }
        for link in ["- ", "is ", "BY ", "by "] {
            value = value.strip_prefix(link).unwrap_or(value);
        }
        let after = value.trim_start_matches(|it: char| !it.is_ascii_whitespace());
        self.read += value.len() - after.len();
        let is_last = after.is_empty() || after.trim_start_matches(' ').starts_with(['\r', '\n']);
        let is_first = !self.line.is_begun && name.starts_with(char::is_lowercase);
        let is_compound = name.contains(['_', '.', '-']);
        let is_setting = match closed.starts_with(',') {
            _ if is_option => true,
            true => before.trim_end_matches(QUOTES).ends_with('(') && value.starts_with(QUOTES),
            false => {
                let signs = [is_first, is_last, is_compound].map(u8::from);
                value.starts_with(['"', '\'', '{']) || signs.iter().sum::<u8>() >= 2
            }
        };
        let kind = match kind {
            Possible | Lookup if value.starts_with('{') => return,
            _ if is_setting || is_one_of(name, "bearer auth") => kind,
            Secret | Likely if !closed.starts_with(',') => Mention,
            _ => Lookup,
        };
        let mut line = self.line;
        line.is_quoted ^= rest.starts_with('"');
        let is_word = is_option || kind >= Possible || closed.starts_with(',');
        let stops: &[u8] = if is_word { b" ,]" } else { b"" };
        self.add_value((name, kind), (value, line, stops));
    }

    /// Reads `<password>a</password>` from a position in its first tag. Children count only if the
    /// element's `tag` is known.
    fn element(&mut self, name: JudgedName<'a>, rest: &'a str, tag: &str) {
        let (attributes, content) = rest.split_once('>').unwrap_or((rest, ""));
        let (text, next) = content.split_at(content.find('<').unwrap_or(content.len()));
        self.read += attributes.len() + text.len();
        let has_children = text.trim().is_empty() && !next.starts_with("</") && !tag.is_empty();
        let length = match () {
            () if attributes.ends_with('/') || (has_children && name.1 >= Possible) => return,
            () if has_children => content.find(&format!("</{tag}>")).unwrap_or(content.len()),
            // In a manual, `<password>` is a placeholder.
            () if !next.starts_with("</") && text.starts_with(char::is_whitespace) => return,
            () => text.len(),
        };
        self.add(name.0, content, length, judge(name, &content[..length]));
    }
}
