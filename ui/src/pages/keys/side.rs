//! What stands around the lists of both kinds of keys: their roots, and the unsaved drafts.

use leptos::prelude::*;

use crate::{
    model::address::{Address, Screen},
    parts::{DraftKind, Icon, Line, Name, Span, UnsavedDraft, UnsavedDrafts, ViewState, href},
};

/// The root of a list. An open root has `is_current`, which says whether the pane shows it.
pub(super) fn root_link(
    testid: &'static str,
    label: Signal<String>,
    target: Signal<String>,
    is_current: Option<Signal<bool>>,
    count: AnyView,
) -> AnyView {
    let name = if is_current.is_some() {
        "chevron-down"
    } else {
        "chevron-right"
    };
    view! {
        <a class="keys-root" data-testid=testid data-noscroll aria-current=move || is_current?.get().then_some("true") href=target>
            <Icon name />
            <Span class="cut" text=label />
            {count}
        </a>
    }
    .into_any()
}

/// A dot, while the key of a draft is one that the row `stands_for`.
pub(super) fn draft_dot(kind: DraftKind, stands_for: Box<dyn Fn(&str) -> bool + Send>) -> AnyView {
    let drafts = UnsavedDrafts::from_context().list;
    let shown = move || {
        let has_draft = drafts
            .read()
            .iter()
            .any(|it| it.kind == kind && it.discarded == 0 && stands_for(&it.id));
        has_draft.then(|| view! { <span class="dot" data-testid="draft-dot" role="img" aria-label="Unsaved"></span> })
    };
    shown.into_any()
}

/// Names every key with a draft, but not the one in the pane. Each is one click away.
#[component]
pub(super) fn Drafts(creating: RwSignal<Option<String>>) -> impl IntoView {
    let (route, drafts) = (
        ViewState::from_context(),
        UnsavedDrafts::from_context().list,
    );
    let others = Memo::new(move |_| {
        let (address, mut others) = (route.address.get(), Vec::<UnsavedDraft>::new());
        for draft in drafts.get() {
            let is_open = is_in_space(&draft, &address) && address.get("key") == Some(&draft.id);
            let is_listed = others
                .iter()
                .any(|it| it.kind == draft.kind && it.id == draft.id);
            if !is_open && !is_listed {
                others.push(draft);
            }
        }
        others
    });
    let link = move |draft: UnsavedDraft| {
        let is_new = draft.kind == DraftKind::NewKey;
        let text = match draft.name.as_str() {
            "" => "New key".to_owned(),
            name => name.to_owned(),
        };
        let note = match draft.discarded {
            _ if is_new => "new",
            0 => "",
            _ => "discarded",
        };
        view! {
            <a
                class="mono"
                data-testid="draft-link"
                data-noscroll
                href=move || href(&address_of(&draft, route.address.get()))
                on:click=move |_| creating.set(is_new.then(String::new))
            >
                <span class="dot"></span>
                <Name text />
                <Span class="keys-count" text=note />
            </a>
        }
    };
    view! {
        <div class="keys-drafts" role="group" aria-label="Unsaved" hidden=move || others.read().is_empty()>
            <Line text="Unsaved" />
            {move || others.get().into_iter().map(|it| link(it).into_any()).collect_view()}
        </div>
    }
    .into_any()
}

fn is_in_space(draft: &UnsavedDraft, address: &Address) -> bool {
    (draft.kind == DraftKind::MultiKey) == (address.get("space") == Some("multi"))
}

/// Returns the address that shows a draft. The list stays as it is, if it has this kind of keys.
fn address_of(draft: &UnsavedDraft, mut address: Address) -> Address {
    if !is_in_space(draft, &address) {
        let space = (draft.kind == DraftKind::MultiKey).then_some("multi");
        address = Address::of(Screen::Keys).with("space", space);
    }
    if draft.kind == DraftKind::NewKey {
        return address;
    }
    address.with("past", None).with("key", Some(&draft.id))
}
