//! Finds the secrets in a JSON or YAML mapping, so that the rest of it can be shown.
//!
//! Where a secret's extent is in doubt, more is masked. Where its place is in doubt, there is no
//! result, and the caller hides the whole value.

use std::ops::Range;

use conclave_shared::syntax::yaml::{self, NodeKind, YamlNode, without_mark};

use super::{
    json,
    secret_signs::{
        ends_like_secret, has_password_in_url, has_secret_field, is_data, is_doubtful, is_name,
        is_named_like_secret, secret_assignments,
    },
    syntax::{ValueFormat, has_other_ending},
};

/// Fields of a mapping among which the `name` of a `value` is looked for.
const PAIR_FIELDS: usize = 16;
/// Lists ask of each value whether it is secret, so a text of more bytes is not parsed for that.
const PARSED_BYTES: usize = 256 << 10;
/// The most bytes that the search for repeated secrets may read.
const SEARCHED_BYTES: usize = 1 << 26;

/// One masked part of a text.
#[derive(Debug, Default)]
pub(super) struct Mask {
    /// The names of the fields that lead to it.
    pub(super) path: String,
    /// What it hides, without quotes and layout.
    pub(super) data: String,
}

/// A text, split at its secrets.
#[derive(Debug, Default)]
pub(super) struct MaskedText {
    /// The shown parts. A mask stands between each two.
    pub(super) shown: Vec<String>,
    pub(super) masks: Vec<Mask>,
    /// The shown values and comments, without the names of fields.
    values: String,
    /// Each hidden scalar, and whether it is surely a secret, unlike a user name beside one.
    hidden: Vec<(String, bool)>,
}

impl MaskedText {
    /// Masks the value of the key `name`; `None` if all of it must be hidden.
    pub(super) fn of(name: &str, text: &str) -> Option<Self> {
        let text = without_mark(text);
        let is_json = text.trim_start().starts_with('{')
            && ValueFormat::by_name(name) != Some(ValueFormat::Yaml);
        if has_other_ending(name) || (is_json && json::check(text).is_err()) {
            return None;
        }
        let nodes = yaml::nodes(text).ok()?;
        if !nodes.iter().all(is_understood) {
            return None;
        }
        let mut search = SecretSearch {
            text,
            nodes: &nodes,
            roles: vec![ByteRole::Value; text.len()],
            masks: Vec::new(),
            hidden: Vec::new(),
        };
        search.mask_values()?;
        search.mask_comments()?;
        search.check_aliases()?;
        let masked = search.split();
        let rest = masked.shown.concat();
        (!has_secret_field(&rest) && !has_password_in_url(&rest)).then_some(masked)
    }

    /// Returns true if `other`, which may be this text, shows something that this one hides.
    pub(super) fn is_betrayed_by(&self, other: &Self) -> bool {
        let all = other.shown.concat();
        if self.hidden.len().saturating_mul(all.len()) > SEARCHED_BYTES {
            return true;
        }
        self.hidden.iter().any(|(secret, is_sure)| {
            let is_word = secret.bytes().all(|it| it.is_ascii_alphabetic());
            let shown = if is_word || !is_sure {
                &other.values
            } else {
                &all
            };
            let is_telling = secret.len() >= if is_data(secret) { 4 } else { 6 };
            let is_shown = match is_word && secret.len() < 6 {
                true => has_word(shown, secret),
                false => shown.contains(secret),
            };
            is_telling && is_shown && (*is_sure || !self.values.contains(secret))
        })
    }
}

/// Finds `test` in `a test` and in the option `-ptest`, but not in `latest`.
fn has_word(text: &str, word: &str) -> bool {
    let mut parts = text.split(|it: char| !it.is_ascii_alphabetic() && it != '-');
    parts.any(|part| {
        part.split('-').any(|it| it == word) || (part.starts_with('-') && part.ends_with(word))
    })
}

/// Returns true if JSON or YAML has data in a field such as `db_pass` or `credentials`, or in the
/// `value` beside `name: DB_PASSWORD`. Fields such as `secretName` only refer to a secret.
pub(super) fn has_secret_data(text: &str) -> bool {
    if text.len() > PARSED_BYTES {
        return false;
    }
    let lower = text.to_ascii_lowercase();
    let mut signs = "pass pw secret token credential key".split(' ');
    if !signs.any(|sign| lower.contains(sign)) {
        return false;
    }
    let nodes = yaml::nodes(without_mark(text)).unwrap_or_default();
    let holds_data = |at: usize| {
        let is_reference =
            nodes[at - 1].is_key && nodes[at - 1].text.to_ascii_lowercase().ends_with("name");
        !nodes[at].is_key && is_data(&nodes[at].text) && !is_reference
    };
    (1..nodes.len()).any(|at| {
        let key = &nodes[at - 1];
        key.is_key
            && (ends_like_secret(&key.text)
                || is_pair_value(&nodes, at, |it| is_name(it) && ends_like_secret(it)))
            && (at..nodes[at].after).any(holds_data)
    })
}

/// Each document must be a mapping, and each key a name that has no secret in it.
fn is_understood(node: &YamlNode<'_>) -> bool {
    if node.is_key {
        let name = &node.text;
        node.kind == NodeKind::Scalar
            && !name.contains('=')
            && secret_assignments(name).is_empty()
            && login(name).is_none()
    } else {
        node.parent.is_some() || matches!(node.kind, NodeKind::Mapping | NodeKind::Omitted)
    }
}

/// Matches the `value` of `{name: DB_PASSWORD, value: a}`.
fn is_pair_value(nodes: &[YamlNode<'_>], at: usize, is_secret: fn(&str) -> bool) -> bool {
    let key = nodes[at - 1].text.to_ascii_lowercase();
    if !key.ends_with("value") && !matches!(&*key, "values" | "val" | "default" | "data") {
        return false;
    }
    let mapping = nodes[at].parent.unwrap_or_default();
    let mut child = mapping + 1;
    for _ in 0..2 * PAIR_FIELDS {
        let Some(node) = nodes[..nodes[mapping].after].get(child) else {
            break;
        };
        if child != at && !node.is_key && is_secret(&node.text) {
            return true;
        }
        child = node.after;
    }
    false
}

/// Finds the password of `postgres://app:p@ss/word@db` or `app:password@tcp(db)`, and the token of
/// `https://token@host`. As passwords have any characters, it reaches to the last `@`.
fn login(text: &str) -> Option<Range<usize>> {
    let mut signs = text.rmatch_indices('@').map(|it| it.0);
    let end = signs.find(|at| !text[*at..].starts_with("@sha256:"))?;
    let scheme = text[..end].find("://").map(|at| at + 3);
    let start = scheme.unwrap_or(0);
    let first = text[start..end].find('@').map_or(end, |at| start + at);
    let colon = text[start..end].find(':').map(|at| start + at + 1);
    let range = match (scheme, colon) {
        (Some(_), Some(colon)) if colon <= first => colon..end,
        (Some(_), None) if text[start..first].contains('/') => return None,
        (Some(_), _) => start..end,
        (None, _) => {
            let mut colons = text[..end].match_indices(':').map(|it| it.0 + 1);
            colons.find(|at| !text[*at..].starts_with(char::is_whitespace))?..end
        }
    };
    Some(range).filter(|it| !it.is_empty())
}

/// Matches `redis://:pass`, which is left of a URL if YAML ends the scalar inside the password.
fn has_cut_login(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let authority = rest.split(['/', ' ', '\n']).next().unwrap_or_default();
        let is_port = |it: char| it.is_ascii_digit() || "${%<".contains(it);
        !rest.contains('@')
            && !authority.starts_with(['[', '$', '{'])
            && !authority.contains("${")
            && authority
                .split_once(':')
                .is_some_and(|it| !it.1.starts_with(is_port))
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ByteRole {
    Key,
    /// Everything else that is shown.
    Value,
    Hidden,
}

struct SecretSearch<'a> {
    text: &'a str,
    nodes: &'a [YamlNode<'a>],
    roles: Vec<ByteRole>,
    /// The masked values in the order of the text, each with its first byte.
    masks: Vec<(usize, Mask)>,
    hidden: Vec<(String, bool)>,
}

impl SecretSearch<'_> {
    fn mask_values(&mut self) -> Option<()> {
        let (nodes, mut at) = (self.nodes, 0);
        while let Some(node) = nodes.get(at) {
            if node.is_key {
                self.roles.get_mut(node.range.clone())?.fill(ByteRole::Key);
            } else if self.is_below_secret_name(at) {
                self.mask_all_of(at)?;
                at = node.after;
                continue;
            } else if node.kind == NodeKind::Scalar {
                self.mask_within(at)?;
            }
            at += 1;
        }
        Some(())
    }

    fn is_below_secret_name(&self, at: usize) -> bool {
        let Some(parent) = self.nodes[at].parent else {
            return false;
        };
        let before = &self.nodes[at - 1];
        if self.nodes[parent].kind == NodeKind::List {
            // As in `[--password, a]`.
            return before.parent == Some(parent)
                && is_name(&before.text)
                && is_named_like_secret(&before.text);
        }

        is_named_like_secret(&before.text)
            || is_doubtful(&before.text, &self.nodes[at].text)
            || is_pair_value(self.nodes, at, |it| {
                is_named_like_secret(it) || is_doubtful(it, "")
            })
    }

    /// Masks a node as one, so that neither the names below it nor their number show.
    fn mask_all_of(&mut self, at: usize) -> Option<()> {
        let (nodes, mut data) = (self.nodes, String::new());
        for inner in at..nodes[at].after {
            let (node, before) = (&nodes[inner], &nodes[inner - 1]);
            if node.kind == NodeKind::Alias {
                return None;
            }
            data = data + &node.text + "\0";
            if node.kind == NodeKind::Scalar && !node.is_key {
                let is_sure = !before.is_key
                    || (ends_like_secret(&before.text) && !before.text.starts_with("existing"))
                    || is_pair_value(nodes, inner, ends_like_secret);
                self.remember(&node.text, is_sure);
            }
        }
        let (node, before) = (&nodes[at], &nodes[at - 1]);
        let mut range = node.range.clone();
        if before.is_key && !nodes[node.parent?].is_flow {
            range = self.block_after(before, range.end)?;
        } else if before.is_key && node.kind == NodeKind::Omitted {
            // `{password a}` is a key without a value.
            return None;
        }
        self.mask(at, range, data)
    }

    /// Returns all that stands below a key of a block mapping: the value up to `end`, its tag and
    /// anchor, and the comments beside it or indented under the key.
    fn block_after(&self, key: &YamlNode<'_>, end: usize) -> Option<Range<usize>> {
        let text = self.text;
        let start = text
            .get(key.range.end..)?
            .trim_start_matches([' ', '\t'])
            .strip_prefix(':')?;
        let start = text.len() - start.len();
        let line_start = text[..key.range.start]
            .rfind(['\n', '\r'])
            .map_or(0, |at| at + 1);
        let mut end = end.max(start);
        let mut lines = text.get(end..)?.split_inclusive(['\n', '\r']);
        end += lines.next().unwrap_or_default().len();
        let before_key = &text[line_start..key.range.start];
        let depth = before_key.len() - before_key.trim_start_matches([' ', '-']).len();
        let is_below = |line: &&str| {
            let rest = line.trim_ascii_start();
            rest.is_empty() || (rest.starts_with(['#', '-']) && line.len() - rest.len() > depth)
        };
        end += lines.take_while(is_below).map(str::len).sum::<usize>();
        let below = text[start..end].trim_ascii_end();
        Some(start + usize::from(below.starts_with(' '))..start + below.len())
    }

    /// Masks the password of a URL, or all of a scalar such as `API_KEY=a` or embedded JSON.
    fn mask_within(&mut self, at: usize) -> Option<()> {
        let node = &self.nodes[at];
        let (value, login) = (&*node.text, login(&node.text));
        let rest = login.clone().map_or_else(
            || value.to_owned(),
            |it| [&value[..it.start], &value[it.end..]].concat(),
        );
        if login.is_none() && has_cut_login(value) {
            return None;
        }
        let assigned = secret_assignments(value);
        for (name, secret) in &assigned {
            self.remember(secret, ends_like_secret(name));
        }
        // What seems to be a login may span a name, as in `db:5432 --password a@b`.
        let has_words = login
            .clone()
            .is_some_and(|it| value[it].contains(char::is_whitespace));
        let mut is_whole = !assigned.is_empty()
            || (!is_name(value) && is_named_like_secret(if has_words { value } else { &rest }))
            || value.starts_with("Bearer ");
        if let Some(login) = login {
            let password = &value[login.clone()];
            self.remember(password, value[..login.start].ends_with(':'));
            // Escapes and folded lines make the text differ from what is written.
            match self.text.get(node.range.clone())?.find(value) {
                Some(quote) if !is_whole && !has_cut_login(&value[login.end..]) => {
                    let start = node.range.start + quote + login.start;
                    return self.mask(at, start..start + login.len(), password.to_owned());
                }
                _ => is_whole = true,
            }
        }
        if is_whole {
            self.remember(value, false);
            self.mask(at, node.range.clone(), value.to_owned())?;
        }
        Some(())
    }

    /// Notes a hidden text, so that it can be looked for elsewhere. Of `${NAME:-a}`, that is the `a`.
    fn remember(&mut self, secret: &str, is_sure: bool) {
        let secret = match secret.strip_prefix("${") {
            Some(inner) => inner
                .split_once(':')
                .unwrap_or_default()
                .1
                .trim_matches(['-', '}']),
            None => secret.trim(),
        };
        if self
            .hidden
            .last()
            .is_none_or(|last| last.0 != secret || last.1 != is_sure)
        {
            self.hidden.push((secret.to_owned(), is_sure));
        }
    }

    fn mask(&mut self, mut at: usize, range: Range<usize>, data: String) -> Option<()> {
        self.text.get(range.clone())?;
        let mut path = String::new();
        while let Some(parent) = self.nodes[at].parent {
            if self.nodes[parent].kind == NodeKind::Mapping {
                path = path + &self.nodes[at - 1].text + "\0";
            }
            at = parent;
        }
        if !range.is_empty() {
            self.masks.push((range.start, Mask { path, data }));
            self.roles[range].fill(ByteRole::Hidden);
        }
        Some(())
    }

    /// Gives up if a comment has a secret. Masks those that mention one, or stand beside one.
    fn mask_comments(&mut self) -> Option<()> {
        let scalars = self.nodes.iter().filter(|it| it.kind == NodeKind::Scalar);
        let (mut from, end) = (0, self.text.len());
        for next in scalars.map(|it| it.range.clone()).chain(Some(end..end)) {
            let gap = self.text.get(from..next.start.max(from))?;
            if let (Some(first), Some(last)) = (gap.find('#'), gap.rfind('#')) {
                let last = gap[last..]
                    .find(['\n', '\r'])
                    .map_or(gap.len(), |at| last + at);
                let comments = &gap[first..last];
                let assigned = secret_assignments(comments);
                if has_secret_field(comments)
                    || assigned
                        .iter()
                        .any(|it| ends_like_secret(it.0) && is_data(it.1))
                    || comments.split_whitespace().any(|it| login(it).is_some())
                {
                    return None;
                }
                let line = gap[..first].contains('\n').then_some(0..0);
                let start = self.text[..from].rfind('\n').unwrap_or(0);
                let is_beside = self.roles[line.unwrap_or(start..from)].contains(&ByteRole::Hidden);
                if is_beside || !assigned.is_empty() || is_named_like_secret(comments) {
                    let sign = if comments.starts_with("# ") { 2 } else { 1 };
                    self.roles[from + first + sign..from + last].fill(ByteRole::Hidden);
                }
            }
            from = from.max(next.end);
        }
        Some(())
    }

    /// Gives up if an alias stands for something that is masked.
    fn check_aliases(&self) -> Option<()> {
        // The parser numbers the anchors from 1, and an alias follows its anchor.
        let mut is_secret = vec![false; self.nodes.len() + 1];
        for node in self.nodes.iter().filter(|it| it.anchor > 0) {
            let is_secret = is_secret.get_mut(node.anchor)?;
            if node.kind != NodeKind::Alias {
                *is_secret = self
                    .roles
                    .get(node.range.clone())?
                    .contains(&ByteRole::Hidden);
            } else if *is_secret {
                return None;
            }
        }
        Some(())
    }

    fn split(self) -> MaskedText {
        let mut out = MaskedText {
            hidden: self.hidden,
            ..MaskedText::default()
        };
        let (mut masks, mut start) = (self.masks.into_iter().peekable(), 0);
        let mut shown = String::new();
        for run in self.roles.chunk_by(|one, next| one == next) {
            let end = start + run.len();
            if run[0] == ByteRole::Hidden {
                let mut all = Mask::default();
                while let Some((_, mask)) = masks.next_if(|it| it.0 < end) {
                    all.path += &mask.path;
                    all.data += &mask.data;
                }
                // A value that begins in the next line is shown in the line of its key.
                if shown.ends_with(':') && self.text[start..].starts_with(char::is_whitespace) {
                    shown.push(' ');
                }
                out.masks.push(all);
                out.shown.push(std::mem::take(&mut shown));
            } else {
                shown += &self.text[start..end];
            }
            out.values += if run[0] == ByteRole::Value {
                &self.text[start..end]
            } else {
                "\0"
            };
            start = end;
        }
        out.shown.push(shown);
        out
    }
}

#[cfg(test)]
#[path = "masking_tests.rs"]
mod tests;
