//! The palette: one search for keys, screens and actions.

use leptos::prelude::*;
use web_sys::KeyboardEvent;

use super::{
    commands::{PaletteItem, find},
    overlays::Overlays,
    shortcuts::KeyCaps,
};
use crate::{
    browser::{TaskScope, pause},
    parts::{Button, Dialog, Icon, KeySearch, MatchText, MessageLine, aria},
};

/// Maximum number of keys listed for their names, and for their values.
const MAX_KEYS: usize = 8;
const PROMPT: &str = "Find a key, value, node or command";

/// The open palette. Commands run in `scope`, because they outlive the palette.
#[component]
pub(super) fn Palette(layers: Overlays, scope: TaskScope) -> impl IntoView {
    let (typed, chosen) = (RwSignal::new(String::new()), RwSignal::new(0_usize));
    let query = Memo::new(move |_| typed.read().trim().to_owned());
    let search = KeySearch::start(query, MAX_KEYS, false);
    let items = Memo::new(move |_| find(&query.read(), &search.found().keys, layers));
    let run = move |index: usize| {
        let Some(item) = items.get_untracked().into_iter().nth(index) else {
            return;
        };
        layers.open(None);
        scope.spawn(async move {
            // Wait until the dialog has closed and restored the focus.
            pause(0).await;
            item.run(layers);
        });
    };
    // Enter on the first line runs it only once the search cannot replace that line. Matches by
    // name go to the top, so Enter waits for them. Later matches can replace only "Open the key",
    // so Enter waits for those only while that line is the first.
    let has_match = move || items.read().first().is_some_and(|it| !it.is_last_resort);
    let is_settled = move || search.is_done() || (search.are_names_done() && has_match());
    let is_entered = RwSignal::new(false);
    Effect::new(move || {
        if is_entered.get() && (chosen.get() > 0 || is_settled()) {
            run(chosen.get());
        }
    });
    let press = move |event: KeyboardEvent| {
        let (count, now) = (items.read_untracked().len().max(1), chosen.get_untracked());
        match event.key().as_str() {
            "ArrowDown" => chosen.set((now + 1) % count),
            "ArrowUp" => chosen.set((now + count - 1) % count),
            "PageDown" => chosen.set((now + 8).min(count - 1)),
            "PageUp" => chosen.set(now.saturating_sub(8)),
            "Enter" => is_entered.set(true),
            _ => return,
        }
        event.prevent_default();
        bring_into_view(chosen.get_untracked());
    };
    view! {
        <Dialog label="Commands" on_close=move || layers.open(None)>
            <div class="palette" data-testid="palette">
                <div class="palette-head">
                    <Icon name="search" />
                    <input
                        class="palette-input"
                        data-testid="palette-input"
                        type="text"
                        autofocus
                        autocomplete="off"
                        autocapitalize="off"
                        spellcheck="false"
                        readonly=move || is_entered.get()
                        placeholder=PROMPT
                        aria-label=PROMPT
                        role="combobox"
                        aria-expanded="true"
                        aria-controls="palette-list"
                        aria-autocomplete="list"
                        aria-activedescendant=move || format!("palette-{}", chosen.get())
                        on:input=move |event| {
                            chosen.set(0);
                            typed.set(event_target_value(&event));
                        }
                        on:keydown=press
                    />
                    <Button class="quiet-button" label="Close" on_click=move || layers.open(None) />
                </div>
                <PaletteLines items chosen run search />
            </div>
        </Dialog>
    }
}

#[component]
fn PaletteLines(
    items: Memo<Vec<PaletteItem>>,
    chosen: RwSignal<usize>,
    search: KeySearch,
    #[prop(into)] run: Callback<usize>,
) -> impl IntoView {
    let line = move |(index, item): (usize, PaletteItem)| {
        view! {
            <li
                class="palette-line"
                data-testid="command"
                id=format!("palette-{index}")
                role="option"
                aria-selected=move || aria(chosen.get() == index)
                on:click=move |_| run.run(index)
            >
                <Icon name=item.icon />
                <MatchText label=item.word excerpt=item.excerpt />
                <KeyCaps keys=item.keys />
            </li>
        }
    };
    view! {
        <ul class="palette-list" id="palette-list" role="listbox" aria-label="Keys and commands">
            {move || items.get().into_iter().enumerate().map(line).collect_view()}
        </ul>
        <MessageLine class="hint palette-note" testid="palette-note" role="status" text=move || search.found().note() />
    }
}

/// Scrolls the list as little as it takes to show a line.
fn bring_into_view(index: usize) -> Option<()> {
    let line = document().get_element_by_id(&format!("palette-{index}"))?;
    let list = line.parent_element()?.get_bounding_client_rect();
    let edges = line.get_bounding_client_rect();
    if edges.top() < list.top() || edges.bottom() > list.bottom() {
        line.scroll_into_view_with_bool(edges.top() < list.top());
    }
    Some(())
}
