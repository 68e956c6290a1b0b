//! Finds the commands and flags in the node's messages.

/// The commands that messages name without backticks, the longest form first.
const COMMANDS: [&str; 4] = [
    "conclave recover --dry-run",
    "conclave recover",
    "conclave reset",
    "conclave doctor",
];

/// How a piece of a message is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PieceKind {
    Text,
    /// A command, a flag, or whatever stood between backticks.
    Code,
    /// A word with hyphens, such as a node's name. A line must not break in it.
    Unbroken,
}

/// Splits a message into pieces, without its backticks.
#[must_use]
pub fn pieces(text: &str) -> Vec<(PieceKind, &str)> {
    let mut all = Vec::new();
    let (mut plain_from, mut at) = (0, 0);
    while at < text.len() {
        let (kind, piece, length) = first_piece(&text[at..]);
        if kind != PieceKind::Text {
            all.extend([(PieceKind::Text, &text[plain_from..at]), (kind, piece)]);
            plain_from = at + length;
        }
        at += length;
    }
    all.push((PieceKind::Text, &text[plain_from..]));
    all.retain(|it| !it.1.is_empty());
    all
}

/// Returns the first piece of a text that is not empty, and the bytes that it takes there.
fn first_piece(text: &str) -> (PieceKind, &str, usize) {
    if let Some((code, _)) = text.strip_prefix('`').and_then(|it| it.split_once('`')) {
        return (PieceKind::Code, code, code.len() + 2);
    }
    if let Some(command) = COMMANDS.into_iter().find(|it| text.starts_with(it)) {
        return (PieceKind::Code, command, command.len());
    }
    let word = &text[..text.find([' ', '\n', '`']).unwrap_or(text.len())];
    let (kind, piece) = match word.find('-') {
        // A space, or a backtick without a partner.
        _ if word.is_empty() => (PieceKind::Text, &text[..1]),
        Some(0) if word.len() > 1 => (PieceKind::Code, word.trim_end_matches(['.', ',', ':'])),
        Some(_) => (PieceKind::Unbroken, word),
        None => (PieceKind::Text, word),
    };
    (kind, piece, piece.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(text: &str) -> String {
        let mark = |(kind, piece): (PieceKind, &str)| match kind {
            PieceKind::Text => piece.to_owned(),
            PieceKind::Code => format!("<{piece}>"),
            PieceKind::Unbroken => format!("[{piece}]"),
        };
        pieces(text).into_iter().map(mark).collect()
    }

    #[test]
    fn commands_and_flags_are_code_and_names_stay_whole() {
        assert_eq!(
            marked("Run conclave reset on eu-1, which keeps (`multi`), and start it with -join."),
            "Run <conclave reset> on [eu-1,] which keeps (<multi>), and start it with <-join>."
        );
        assert_eq!(
            marked("`conclave reset --delete a` é"),
            "<conclave reset --delete a> é"
        );
        assert_eq!(marked("a ` b\nconclave is down"), "a ` b\nconclave is down");
    }
}
