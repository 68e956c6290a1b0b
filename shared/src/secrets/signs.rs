//! The names and the looks by which a secret is known in any text.

use Certainty::{Doubtful, Sure};
use NameKind::{Description, Likely, Lookup, Mention, Possible, Secret};

/// Endings of names, as of `PGPASS`. A final `s` does not count.
const SECRET_ENDINGS: &str = "pass password passwd pwd pw passphrase passcode secret token \
    credential creds apikey secretkey privatekey accesskey";
const ORDINARY_ENDINGS: &str = "bypass compass surpass overpass proxypass cgipass wsgipass rpcpass";
const LIKELY_ENDINGS: &str = "authorization webhook webhookurl salt pepper psk masterauth netrc \
    dockerconfigjson identified keybase keydata accountkey appkey authkey clientkey encryptionkey \
    hmackey jwtkey licensekey masterkey privkey sharedkey signingkey sshkey sslkey tlskey";
const LOOKUP_ENDINGS: &str = "cachekey foreignkey groupkey hashkey idempotencykey messagekey mykey \
    objectkey partitionkey primarykey rangekey routingkey shardkey sortkey topologykey";
const PUBLIC_ENDINGS: &str = "publickey pubkey publishablekey sitekey hostkey authorizedkey";
/// Parts of the names of random values that are no secret.
const PUBLIC_PARTS: &str =
    "pub site host cert bundle authority finger hash sum sha digest integrity";
/// Last words of names.
const POSSIBLE_WORDS: &str = "key keys auth bearer cookie community pat pin sig signature";
const DESCRIBING_WORDS: &str = "name file path dir url uri endpoint ref arn type method mode \
    algorithm encryption encoder policy pattern regex header field label env provider version";
/// Each name of the lists has `pw`, or one of these groups of three letters.
const STEMS: &[u8] = b"passectokcrekeyautooksalpeppsktrcjsoifibeamunpatpinsig";
/// Starts of the tokens of well-known services, and of password hashes.
const TOKEN_STARTS: &str = "ghp_ gho_ ghs_ github_pat_ glpat- xoxb- xoxp- sk_live_ sk_test_ \
    rk_live_ whsec_ sk-ant- sk-proj- AKIA AIza hvs. eyJhbGci eyJ0eXAi eyJraWQi AGE-SECRET- \
    $2a$ $2b$ $2y$ $5$ $6$ $y$ $apr1$ $argon2";
/// Parts of private keys, and escaped letters, which can spell any name.
const WHOLE_SIGNS: &str = "PRIVATE KEY-----|PRIVATE KEY BLOCK-----|Private-Lines:|\\u006|\\u007";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    /// It is masked only in a value that also has a sure secret.
    Doubtful,
    Sure,
}

/// What a name says about its value, from the strongest to the weakest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NameKind {
    /// `db_pass`, `credentials`: any data is a secret.
    Secret,
    /// `signing_key`, `STRIPE_KEY`: so it is, except for a group of settings or a file's path.
    Likely,
    /// `password_old`: an opaque word is a secret, and other data is doubtful.
    Mention,
    /// `secretName`, `token_url`: data is doubtful.
    Description,
    /// `auth`, `mail_key`: an opaque word is a secret.
    Possible,
    /// `key`, `sort_key`: a random word is a secret.
    Lookup,
}

pub(super) fn is_one_of(word: &str, list: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

fn ends_in(letters: &str, list: &str) -> bool {
    let singular = letters.strip_suffix('s').unwrap_or(letters);
    let mut endings = list.split(' ');
    endings.any(|it| letters.ends_with(it) || singular.ends_with(it))
}

/// Judges a name by its words, so `clientSecret2` counts and `tokenizer` does not.
pub(super) fn name_kind(name: &str) -> Option<NameKind> {
    let mut letters = name.to_ascii_lowercase();
    letters.retain(|it| it.is_ascii_alphabetic());
    let (mut triples, stems) = (letters.as_bytes().array_windows(), STEMS.as_chunks::<3>().0);
    if !triples.any(|it| stems.contains(it)) && !letters.contains("pw") {
        return None;
    }
    let is_secret = |it: &str| ends_in(it, SECRET_ENDINGS) && !ends_in(it, ORDINARY_ENDINGS);
    let mut is_mention = letters.contains("password") || letters.contains("passwd");
    let (mut count, mut last, mut previous) = (0, "", ' ');
    for letter in name.chars() {
        let is_hump = previous.is_ascii_lowercase() && letter.is_ascii_uppercase();
        if letter.is_ascii_alphabetic() && (is_hump || !previous.is_ascii_alphabetic()) {
            is_mention |= is_secret(&letters[..count]);
            last = &letters[count..];
        }
        count += usize::from(letter.is_ascii_alphabetic());
        previous = letter;
    }
    Some(match () {
        () if is_secret(&letters) => Secret,
        () if ends_in(&letters, LIKELY_ENDINGS) => Likely,
        () if is_mention && is_one_of(last, DESCRIBING_WORDS) => Description,
        () if is_mention => Mention,
        () if ends_in(&letters, PUBLIC_ENDINGS) => return None,
        () if is_one_of(name, "key keys") || ends_in(&letters, LOOKUP_ENDINGS) => Lookup,
        () if name.ends_with("_KEY") => Likely,
        () if is_one_of(last, POSSIBLE_WORDS) || name.ends_with("_PASS") => Possible,
        () if ends_in(&letters, "key auth") => Lookup,
        () => return None,
    })
}

/// Judges the value of a name; `None` if it is harmless.
pub(super) fn judge((name, kind): (&str, NameKind), value: &str) -> Option<Certainty> {
    // `max_tokens` is a count, but a password may be a number.
    let is_count = kind != Secret || name.to_ascii_lowercase().contains("token");
    let judge_scalar = |(inner, scalar): (&str, &str)| {
        let word = scalar.split(' ').next().unwrap_or_default();
        let is_file = word.starts_with(['/', '.', '~']) && word.contains('.');
        let has_capital = word.contains(char::is_uppercase);
        let is_sure = match kind {
            _ if is_quantity(scalar) && (is_count || !inner.is_empty()) => {
                let is_pin = scalar.len() >= 4 && scalar.bytes().all(|it| it.is_ascii_digit());
                return (is_pin && kind < Possible && !name.ends_with("okens")).then_some(Doubtful);
            }
            Secret => !ends_in(&inner.to_ascii_lowercase(), "name file path"),
            _ if is_file || !inner.is_empty() => false,
            Likely => true,
            Mention | Possible => scalar.split(' ').take(2).any(is_opaque),
            Lookup => is_random(word) || (has_capital && is_opaque(word)),
            Description => false,
        };
        let is_doubtful = kind < Possible || is_opaque(word) || (has_capital && word.len() >= 8);
        is_sure.then_some(Sure).or(is_doubtful.then_some(Doubtful))
    };
    let data = scalars(value).filter(|it| is_data(it.1));
    data.filter_map(judge_scalar).max()
}

/// Returns the scalars of a value without quotes and comments, each with its name if it has one.
pub(super) fn scalars(value: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_nested = value.contains('\n') || (value.starts_with(['[', '{']) && is_data(value));
    let parts = value.split(move |it| is_nested && matches!(it, '\n' | ',' | '[' | ']'));
    parts.map(move |part| {
        let (mut name, mut scalar) = ("", part.split(" #").next().unwrap_or_default().trim());
        if is_nested {
            let named = scalar.strip_suffix(':').map(|it| (it, ""));
            let named = named.or(scalar.split_once(": ").or(scalar.split_once("\":")));
            (name, scalar) = named.unwrap_or((name, scalar.trim_start_matches(['-', '|', '>'])));
            if !scalar.contains("${") && !scalar.contains("{{") {
                scalar = scalar.trim_matches([' ', '{', '}']);
            }
        }
        scalar = scalar.trim_end_matches([',', ';']);
        scalar = scalar.trim().trim_matches(['"', '\'', '\\']);
        scalar = scalar.trim_start_matches("Bearer ");
        // Of `${NAME:-a}`, only the default can be a secret.
        let variable = scalar.strip_prefix("${").and_then(|it| it.split_once(':'));
        let default = variable.map(|it| it.1.trim_matches(['-', '}']));
        (name, default.unwrap_or(scalar))
    })
}

/// Returns false for an empty value, a switch and a placeholder.
pub(super) fn is_data(value: &str) -> bool {
    let is_placeholder = |(open, close): (&str, &str)| {
        let inner = value.strip_prefix(open).and_then(|it| it.split_once(close));
        inner.is_some_and(|(name, rest)| rest.is_empty() && !name.contains([':', '|', '\'', '"']))
    };
    let is_variable = value.starts_with('$') && value.contains('_');
    let is_variable = is_variable && value[1..].chars().all(|it| matches!(it, 'A'..='Z' | '_'));
    let placeholders = [("${", "}"), ("${{", "}}"), ("{{", "}}")];
    let is_switch = is_one_of(value, "true false null none yes no on off ~");
    !(value.is_empty() || is_switch || is_variable || placeholders.into_iter().any(is_placeholder))
}

/// Matches `4096`, `0.5` and `15m`, but no number that is long enough for a key.
pub(super) fn is_quantity(value: &str) -> bool {
    let unit = value.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.');
    let digits = value.len() - unit.len();
    (1..8).contains(&digits) && (unit.is_empty() || is_one_of(unit, "ms s m min h d"))
}

/// Matches a word such as `hunter2`, which is no ordinary word, variable or address.
pub(super) fn is_opaque(word: &str) -> bool {
    let is_odd = word.contains(|it: char| it.is_ascii_digit() || "!@#%^&*+=".contains(it));
    let is_long = word.len() >= 16 && word.chars().all(char::is_alphabetic);
    let is_known = word.contains("://") || is_one_of(word, "oauth2 scram-sha-256");
    is_random(word) || (word.len() >= 6 && !is_known && (is_odd || is_long))
}

/// Matches a word that changes between digits, small and capital letters more often than names do.
pub(super) fn is_random(word: &str) -> bool {
    let is_change = |[one, next]: &&[u8; 2]| {
        let is_hump = one.is_ascii_lowercase() && next.is_ascii_uppercase();
        let are_in_word = one.is_ascii_alphanumeric() && next.is_ascii_alphanumeric();
        is_hump || (are_in_word && one.is_ascii_digit() != next.is_ascii_digit())
    };
    let changes = word.as_bytes().array_windows().filter(is_change).count();
    changes >= 5 && 5 * changes >= word.len()
}

/// Matches a long random value at the start of `rest`, unless its name marks it as public.
pub(super) fn is_generated_key(name: &str, rest: &str) -> bool {
    let mut words = rest
        .trim_start_matches(['"', '\''])
        .split(|it: char| !it.is_ascii_alphanumeric() && !"+/_-".contains(it));
    let (word, name) = (words.next().unwrap_or_default(), name.to_ascii_lowercase());
    let is_public = || PUBLIC_PARTS.split(' ').any(|it| name.contains(it)) || ends_in(&name, "id");
    word.len() >= 24
        && name.len() > 1
        && !word.starts_with("//")
        && word.contains(char::is_uppercase)
        && is_random(word)
        && !is_public()
}

/// Judges a word that has no name. Digests and ids have letters of one case.
pub(super) fn judge_word(word: &str) -> Option<Certainty> {
    match word.len() {
        ..20 => None,
        _ if TOKEN_STARTS.split(' ').any(|it| word.starts_with(it)) => Some(Sure),
        _ => (word.contains(char::is_uppercase) && is_random(word)).then_some(Doubtful),
    }
}

/// Returns true for what is secret as a whole: by its key, by a private key in its text, or by its
/// kind in Kubernetes. The kind may be at any depth, as in a list or a quoted manifest.
pub(super) fn is_all_secret(key: &str, text: &str) -> bool {
    let is_token = || !text.trim().contains([' ', '\n', '"']) && is_random(text);
    let names_secret = |rest: &str| {
        let rest = rest.trim_start_matches([' ', '\t', '\r', '\n', '"', '\'', '\\', ':']);
        let mut words = rest.split(|it: char| !it.is_ascii_alphabetic());
        matches!(words.next(), Some("Secret" | "SecretList"))
    };
    name_kind(key).is_some_and(|kind| kind < Possible || is_token())
        || (text.starts_with("k8s") && text.contains("\x12\x06Secret"))
        || text.split("kind").skip(1).any(names_secret)
        || WHOLE_SIGNS.split('|').any(|it| text.contains(it))
        || (text.contains("\"kty\"") && (text.contains("\"d\"") || text.contains("\"k\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_name_has_a_stem() {
        for list in [SECRET_ENDINGS, LIKELY_ENDINGS, POSSIBLE_WORDS] {
            assert!(list.split(' ').all(|it| name_kind(it).is_some()), "{list}");
        }
    }
}
