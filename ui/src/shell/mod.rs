//! The frame around every screen: top line, bars, navigation, palette, shortcuts and log-in.

mod announcer;
mod commands;
mod crash;
mod keyboard;
mod login;
mod notices;
mod overlays;
mod palette;
mod provider;
mod rail;
mod shortcuts;
mod status_line;

use conclave_shared::verdict::Tone;
use leptos::prelude::*;

pub(crate) use crash::show_crashes;
pub(crate) use provider::login_page;

use crate::{
    api::{Claims, Health, Live, Login},
    browser::{TaskScope, after, base, focus},
    model::address::Screen,
    parts::{PlanPreview, ToastList, TroublePanel, UnsavedDrafts, ViewState},
};
use overlays::{Overlay, Overlays};

/// The frame, with the current screen as its child.
#[component]
pub(crate) fn Shell(children: Children) -> impl IntoView {
    let route = ViewState::provide(None);
    let (layers, scope) = (Overlays::new(), TaskScope::current());
    keyboard::listen_to_keys(layers);
    let screen = Memo::new(move |_| route.address.read().screen);
    follow_screen(screen);
    // Behind the log-in screen, the document has no value, and no name of a key, draft or lock.
    let is_logged_in = Memo::new(|_| Login::of_tab().prompt.read().is_none());
    let has_panel = Memo::new(move |_| is_logged_in.get() && !screen.get().places_trouble_panel());
    let overlay = move || match layers.shown.get().filter(|_| is_logged_in.get()) {
        Some(Overlay::Palette) => view! { <palette::Palette layers scope /> }.into_any(),
        Some(Overlay::Shortcuts) => view! { <shortcuts::Shortcuts layers /> }.into_any(),
        Some(Overlay::LogOut) => view! { <login::LogOutQuestion layers /> }.into_any(),
        None => ().into_any(),
    };
    view! {
        <a class="skip" href="#main" rel="external">"Skip to content"</a>
        <header class="top">
            <a class="brand" href=base() aria-label="Conclave, overview">
                <BrandMark />
                <span class="brand-word">"Conclave"</span>
            </a>
            <status_line::StatusLine screen />
        </header>
        <div class="frame">
            <rail::Rail layers />
            <div class="column">
                <div class="bars">
                    <notices::Securing />
                    {move || has_panel.get().then(TroublePanel)}
                    <announcer::Announcer />
                    {move || is_logged_in.get().then(notices::Notices)}
                </div>
                <main id="main" tabindex="-1">{children()}</main>
            </div>
        </div>
        {overlay}
        <Show when=move || is_logged_in.get() fallback=login::LoginScreen>
            <PlanPreview />
            <ToastList />
        </Show>
    }
}

/// The screens that the navigation offers, with reactive tracking. Access needs a secured node.
fn screens() -> &'static [Screen] {
    match &Screen::ALL {
        [others @ .., Screen::Access] if Login::of_tab().name().is_none() => others,
        all => all,
    }
}

#[component]
fn BrandMark() -> impl IntoView {
    view! { <svg class="brand-mark" aria-hidden="true"><use href="#brand" /></svg> }
}

/// Sets the tab's title, and focuses the heading whenever the screen changes.
fn follow_screen(screen: Memo<Screen>) {
    let (holds, health) = (Claims::from_context().holds(), Health::from_context());
    let drafts = UnsavedDrafts::from_context();
    let status = Live::from_context().status;
    let env = Memo::new(move |_| Some(status.get()?.env.clone()));
    Effect::new(move || {
        let mut title = String::new();
        title += if drafts.is_any() { "● " } else { "" };
        title += if holds.get() { "\u{26bf} " } else { "" };
        if let Some(verdict) = health.verdict.get().filter(|it| it.tone != Tone::Calm) {
            title += &format!("{} · ", verdict.label);
        }
        if let Some(env) = env.get().filter(|it| !it.is_empty()) {
            title += &format!("{env} · ");
        }
        if screen.get() != Screen::Overview {
            title += &format!("{} · ", screen.get().word());
        }
        document().set_title(&(title + "Conclave"));
    });
    Effect::new(move |earlier: Option<()>| {
        screen.with(|_| ());
        if earlier.is_some() {
            after(0, || {
                // A field that the user has already entered keeps the focus.
                focus("main:not(:has(input:focus, textarea:focus)) h1");
            });
        }
    });
}
