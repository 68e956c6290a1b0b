//! The frame around every screen: brand, navigation, palette, shortcuts, theme and focus handling.

mod commands;
mod keyboard;
mod layers;
mod login;
mod palette;
mod rail;
mod shortcuts;
mod theme;

use std::cell::Cell;

use leptos::prelude::{Get, document};

use crate::{
    api::Claims,
    dom::{View, after, effect, el, focus, switch},
    model::address::Screen,
    pages,
    route::Route,
};

use layers::Overlays;
use theme::Theme;

/// Shows the frame with the current screen. `status` is the status line's content, `bar` holds the
/// page-wide warnings.
pub(crate) fn frame(status: View, bar: View) -> View {
    let route = Route::from_context();
    Theme::start();
    let layers = Overlays::new();
    keyboard::listen_to_keys(layers);
    follow_screen(route);
    let main = el("main")
        .attr("id", "main")
        .attr("tabindex", "-1")
        .child(switch(move || route.screen(), pages::show));
    let head = el("header").class("top").child(rail::brand()).child(
        el("div")
            .class("status-line")
            .testid("status-line")
            .child(status),
    );
    let column = el("div").class("column").child(bar).child(main);
    View::from(vec![
        View::from(
            el("a")
                .class("skip")
                .attr("href", "#main")
                .text("Skip to content"),
        ),
        head.into(),
        el("div")
            .class("frame")
            .child(rail::rail(layers))
            .child(column)
            .into(),
        palette::palette(layers),
        shortcuts::list(layers),
        login::screen(),
    ])
}

/// Sets the tab's title and focuses the heading whenever the screen changes.
fn follow_screen(route: Route) {
    let last = Cell::new(None::<Screen>);
    let holds = Claims::from_context().holds();
    effect(move || {
        let screen = route.screen();
        let key = if holds.get() { "\u{26bf} " } else { "" };
        document().set_title(&match screen {
            Screen::Overview => format!("{key}Conclave"),
            other => format!("{key}{} · Conclave", other.word()),
        });
        if last
            .replace(Some(screen))
            .is_some_and(|last| last != screen)
        {
            after(0, || {
                focus("main h1");
            });
        }
    });
}
