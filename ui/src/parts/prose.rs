//! A message of the node, with its commands and flags as code.

use leptos::prelude::*;

use crate::model::prose::{PieceKind, pieces};

/// An inline text without backticks, in which no name breaks at a hyphen.
#[component]
pub(crate) fn Prose(#[prop(into)] text: Signal<String>) -> impl IntoView {
    let text = Memo::new(move |_| text.get());
    let piece = |(kind, piece): (PieceKind, &str)| {
        let piece = piece.to_owned();
        match kind {
            PieceKind::Text => piece.into_any(),
            PieceKind::Code => view! { <code class="unbroken">{piece}</code> }.into_any(),
            PieceKind::Unbroken => view! { <span class="unbroken">{piece}</span> }.into_any(),
        }
    };
    (move || pieces(&text.read()).into_iter().map(piece).collect_view()).into_any()
}
