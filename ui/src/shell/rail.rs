//! Navigation: a rail on the left, icons only on narrow screens, and a bottom bar with an overflow
//! sheet on phones.

use conclave_shared::api::login::readable_name;
use leptos::prelude::*;
use web_sys::{KeyboardEvent, MouseEvent};

use super::{
    overlays::{Overlay, Overlays, THEMES},
    shortcuts::{KeyCaps, palette_keys},
};
use crate::{
    api::Login,
    browser::focus,
    model::{
        access::BrowserToken,
        address::{Address, Screen},
    },
    parts::{Icon, Span, UnsavedDrafts, ViewState, aria, hide_all_values, hides_all_values, href},
};

/// Screens in the phone's bottom bar; the rest are under "More".
const SCREENS_IN_BAR: usize = 4;

#[component]
pub(super) fn Rail(layers: Overlays) -> impl IntoView {
    let route = ViewState::from_context();
    let is_open = RwSignal::new(false);
    let (bar, rest) = Screen::ALL.split_at(SCREENS_IN_BAR);
    let entry = move |screen: &Screen| {
        let screen = *screen;
        view! {
            <a
                class="rail-item"
                href=href(&Address::of(screen))
                data-testid=format!("nav-{}", screen.as_str())
                aria-current=move || (route.address.read().screen == screen).then_some("page")
            >
                <Icon name=screen.as_str() />
                <span class="rail-word">{screen.word()}</span>
            </a>
        }
    };
    let close = move |event: KeyboardEvent| {
        if event.key() == "Escape" {
            is_open.set(false);
            focus("[data-testid=nav-more]");
        }
    };
    view! {
        <nav class="rail" aria-label="Screens" data-open=move || is_open.get() on:keydown=close>
            {bar.iter().map(entry).collect_view()}
            <button
                type="button"
                class="rail-item rail-more"
                data-testid="nav-more"
                aria-controls="rail-sheet"
                aria-expanded=move || aria(is_open.get())
                aria-current=move || rest.contains(&route.address.read().screen).then_some("true")
                on:click=move |_| is_open.set(!is_open.get_untracked())
            >
                <Icon name="more" />
                <span class="rail-word">"More"</span>
            </button>
            <div class="backdrop" on:click=move |_| is_open.set(false)></div>
            <div class="rail-sheet" id="rail-sheet" on:click=move |_| is_open.set(false)>
                {move || super::screens()[SCREENS_IN_BAR..].iter().map(entry).collect_view()}
                <Tools layers />
            </div>
        </nav>
    }
}

#[component]
fn Tools(layers: Overlays) -> impl IntoView {
    let login = Login::of_tab();
    let opener = move |overlay,
                       icon: &'static str,
                       word: &'static str,
                       keys,
                       testid: &'static str| {
        view! {
            <button type="button" class="rail-item" data-testid=testid on:click=move |_| layers.open(Some(overlay))>
                <Icon name=icon />
                <span class="rail-word">{word}</span>
                <KeyCaps keys />
            </button>
        }
    };
    let drafts = UnsavedDrafts::from_context();
    let log_out = move |_| {
        if drafts.is_any() {
            layers.open(Some(Overlay::LogOut));
        } else {
            login.log_out();
        }
    };
    let next_theme = move |event: MouseEvent| {
        // Keep the sheet open, so that the next choice is one click away.
        event.stop_propagation();
        let at = THEMES
            .iter()
            .position(|it| *it == layers.theme.get_untracked());
        layers.choose_theme(THEMES[(at.unwrap_or(0) + 1) % THEMES.len()]);
    };
    view! {
        <div class="rail-tools">
            {opener(Overlay::Palette, "search", "Find…", palette_keys().to_owned(), "open-palette")}
            {opener(Overlay::Shortcuts, "keyboard", "Shortcuts", "?".to_owned(), "open-shortcuts")}
            <button
                type="button"
                class="rail-item"
                data-testid="hide-values"
                aria-pressed=|| aria(hides_all_values())
                on:click=|_| hide_all_values(!hides_all_values())
            >
                <Icon name="hidden" />
                <span class="rail-word">"Hide all values"</span>
            </button>
            <button
                type="button"
                class="rail-item"
                data-testid="theme"
                data-theme-choice=move || layers.theme.get()
                on:click=next_theme
            >
                <Icon name=move || format!("theme-{}", layers.theme.get()) />
                <Span class="rail-word" text=move || format!("Theme: {}", layers.theme.get()) />
            </button>
            <Show when=move || login.name().is_some()>
                <button
                    type="button"
                    class="rail-item"
                    data-testid="log-out"
                    title=move || login.read(BrowserToken::summary)
                    on:click=log_out
                >
                    <Icon name="person" />
                    <Span
                        class="rail-word token-name"
                        text=move || format!("Log out ({})", readable_name(&login.name().unwrap_or_default()))
                    />
                </button>
            </Show>
        </div>
    }
}
