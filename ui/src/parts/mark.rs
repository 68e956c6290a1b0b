//! The icon of a member state, distinguished by shape as well as colour.

use crate::{
    dom::{El, svg},
    model::seats::NodeRole,
};

/// Draws the icon. Hidden from screen readers, because it has a label beside it.
pub(crate) fn mark(seat: impl Fn() -> NodeRole + Clone + 'static) -> El {
    let shape = seat.clone();
    svg("svg")
        .class("mark")
        .attr("aria-hidden", "true")
        .attr_of("data-role", move || Some(seat().as_str().to_owned()))
        .child(svg("use").attr_of("href", move || Some(format!("#mark-{}", shape().as_str()))))
}
