//! JSON and YAML in colours.

use leptos::prelude::*;

use crate::model::value::{highlight::coloured_lines, syntax::ValueFormat};

/// Largest text that is coloured as a whole, bytes.
const MAX_COLOURED_BYTES: usize = 32 << 10;

/// Shows a whole text, in colours unless it is large or has no format.
pub(crate) fn coloured(text: &str, format: Option<ValueFormat>) -> AnyView {
    colour_spans(match format {
        Some(format) if text.len() <= MAX_COLOURED_BYTES => {
            coloured_lines(format, text, 0, usize::MAX)
        }
        _ => vec![("", text)],
    })
}

/// Shows pieces of a text, each with its class.
pub(crate) fn colour_spans(pieces: Vec<(&'static str, &str)>) -> AnyView {
    let piece =
        |(class, text): (&'static str, &str)| view! { <span class=class>{text.to_owned()}</span> };
    pieces.into_iter().map(piece).collect_view().into_any()
}
