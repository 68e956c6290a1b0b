//! The server's own words about a refusal, as one line of plain text without credentials.

use quick_xml::escape::unescape;

use super::xml::element;

/// Characters of a message that are searched for credentials, and those that are shown.
const MAX_READ_CHARS: usize = 4_000;
const MAX_SHOWN_CHARS: usize = 600;
/// So many characters of a credential give it away, also if the rest is cut off or encoded.
const FRAGMENT_BYTES: usize = 12;

/// It may repeat the request's credentials, so it has neither `Debug` nor `Display`.
#[derive(Clone)]
pub(super) struct ServerMessage(String);

impl ServerMessage {
    /// Takes the message of S3's XML, or else the whole text of a page, as a proxy sends one.
    pub(super) fn of(body: &str) -> Self {
        let text = match element(body, "Message") {
            Some(message) => message.to_owned(),
            None if element(body, "Code").is_some() => String::new(),
            None => without_tags(body),
        };
        let text = unescape(&text).unwrap_or_else(|_malformed| text.as_str().into());
        Self(text.chars().take(MAX_READ_CHARS).collect())
    }

    /// Returns the text, with `***` for each word that has a part of a secret or a signature.
    pub(super) fn without(&self, secrets: &[&str]) -> String {
        // A terminal would execute control characters, and a line break would forge a log line.
        let words = self.0.split(|c: char| c.is_whitespace() || c.is_control());
        let words = words.filter(|word| !word.is_empty());
        let words = words.map(|word| if reveals(word, secrets) { "***" } else { word });
        let mut line = Vec::from_iter(words).join(" ");
        if let Some((end, _)) = line.char_indices().nth(MAX_SHOWN_CHARS) {
            line.replace_range(end.., "...");
        }
        line
    }
}

fn without_tags(page: &str) -> String {
    let pieces = page.split('<');
    let texts = pieces.map(|piece| piece.split_once('>').map_or(piece, |(_tag, text)| text));
    Vec::from_iter(texts).join(" ")
}

fn reveals(word: &str, secrets: &[&str]) -> bool {
    if word.to_ascii_lowercase().contains("signature=") {
        return true;
    }
    let mut secret_words = secrets.iter().flat_map(|it| it.split_whitespace());
    secret_words.any(|secret| {
        let length = FRAGMENT_BYTES.min(secret.len());
        let mut fragments = word.as_bytes().windows(length);
        fragments.any(|fragment| secret.as_bytes().windows(length).any(|it| it == fragment))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "FwoGZXIvYXdzEBYaDH/8qW1mZ0kP4xTnR2s+A=";

    fn shown(body: &str) -> String {
        ServerMessage::of(body).without(&["key-id", TOKEN])
    }

    #[test]
    fn a_message_is_one_line_of_plain_text() {
        for (body, expected) in [
            ("<Message>It&#39;s &lt;full&gt;</Message>", "It's <full>"),
            ("<Message>a\r\n\u{1b}[2Jb &c</Message>", "a [2Jb &c"),
            ("<html><h1>413 Too Large</h1>\n</html>", "413 Too Large"),
            ("blocked by a rule\n", "blocked by a rule"),
            ("<Error><Code>A</Code><HostId>b</HostId></Error>", ""),
        ] {
            assert_eq!(shown(body), expected);
        }
        assert_eq!(
            shown(&"ü".repeat(9_000)),
            "ü".repeat(MAX_SHOWN_CHARS) + "..."
        );
    }

    #[test]
    fn no_form_of_a_credential_is_shown() {
        let encoded = TOKEN.replace('/', "%2F").replace('+', "%2B");
        for word in [
            "Credential=key-id/2027",
            "Signature=0f",
            TOKEN,
            &TOKEN[5..20],
            encoded.as_str(),
        ] {
            assert_eq!(shown(&format!("wrong {word} here")), "wrong *** here");
        }
    }
}
