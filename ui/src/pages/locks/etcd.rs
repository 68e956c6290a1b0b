//! etcd's locks and elections, each with its holder and its queue.

use leptos::prelude::*;

use crate::{
    api::{Live, LiveResource, values},
    browser::when,
    model::{
        address::Screen,
        events::row::author,
        key_id,
        locks::{
            etcd::{EtcdContender, EtcdQueue, EtcdQueues},
            words::waiting,
        },
        text::grouped,
    },
    parts::{Button, ClientText, Line, LoadStatus, Name, Rows, Span, link_to, unless_hidden},
};

/// Waiters that are listed before the user asks for more. Each costs one read of the history.
const INITIAL_WAITER_COUNT: usize = 3;

#[component]
pub(super) fn EtcdLocks(found: LiveResource<EtcdQueues>) -> impl IntoView {
    let has_any = move || found.get().is_some_and(|it| !it.queues.is_empty());
    let is_cut = move || found.look(|it| it.is_cut);
    let note = move || {
        if is_cut() {
            "The search has reached its limit, so some may be missing. Filter by prefix."
        } else {
            ""
        }
    };
    view! {
        <section hidden=move || !has_any() && !is_cut() && found.failure().is_none()>
            <h2>"etcd locks and elections"</h2>
            <p class="hint" data-testid="etcd-release" hidden=move || !has_any()>"To release one, open its holder's lease and revoke it."</p>
            <LoadStatus state=move || found.state() testid="etcd-problem" />
            <Line class="hint" testid="etcd-note" text=note />
            <div class="scroll" hidden=move || !has_any()>
                <Rows each=move || found.get().unwrap_or_default().queues.clone() key=|it| it.folder.clone() children=queue />
            </div>
        </section>
    }
    .into_any()
}

fn queue(queue: Memo<EtcdQueue>) -> AnyView {
    let is_open = RwSignal::new(false);
    let shown = move || {
        let mut all = queue.get().contenders;
        if !is_open.get() {
            all.truncate(INITIAL_WAITER_COUNT + 1);
        }
        all
    };
    let kind = move || match &*queue.read() {
        it if it.contenders.is_empty() => "The folder has too many keys to find the holder.",
        it if it.is_election => "Election",
        _ => "Lock",
    };
    view! {
        <div class="lk-etcd-queue" data-testid="etcd-queue">
            <header>
                <h3 class="mono"><Name text=queue.read_untracked().name() /></h3>
                <Span class="hint" text=kind />
                <Span class="badge" testid="etcd-waiting" text=move || waiting(queue.read().waiting) />
            </header>
            <ol><Rows each=shown key=row_key children=move |it| contender(queue, it) /></ol>
            <Button
                class="quiet-button"
                testid="etcd-more"
                label=move || if is_open.get() { "Show fewer waiters" } else { "Show more waiters" }
                hidden=move || queue.read().waiting <= INITIAL_WAITER_COUNT
                on_click=move || is_open.set(!is_open.get_untracked())
            />
        </div>
    }
    .into_any()
}

/// Contains what a row reads only once.
fn row_key(it: &EtcdContender) -> String {
    format!(
        "{} {} {}",
        it.create_revision,
        it.lease.as_deref().unwrap_or_default(),
        it.id
    )
}

fn contender(queue: Memo<EtcdQueue>, own: Memo<EtcdContender>) -> AnyView {
    let EtcdContender {
        id,
        create_revision,
        lease,
        ..
    } = own.get();
    let link = |href: String, text: String, class: &'static str| {
        view! { <a class=class href=href><Name text /></a> }.into_any()
    };
    let key = link(
        link_to(Screen::Keys, "key", &id),
        key_id::label(&id),
        "mono plain",
    );
    let lease = lease.map(|id| {
        link(
            link_to(Screen::Leases, "lease", &id),
            "Open lease".to_owned(),
            "plain lk-etcd-lease",
        )
    });
    let creation = LiveResource::of(id, async move |id, _| {
        values::version(id, create_revision).await
    });
    let now = Live::from_context().now;
    let joined = move || match creation.look(Clone::clone) {
        Some(it) => format!(
            "{}, joined {}",
            author(it.client.as_deref()),
            when(it.wall_time_ms, now.get())
        ),
        None => format!("joined at revision {}", grouped(create_revision)),
    };
    let position = move || {
        let (queue, id) = (queue.read(), own.get().id);
        match queue.contenders.iter().position(|it| it.id == id) {
            Some(0) if queue.is_election => "Leader".to_owned(),
            Some(0) => "Holder".to_owned(),
            at => at.map(|at| format!("Waiter {at}")).unwrap_or_default(),
        }
    };
    view! {
        <li data-testid="etcd-contender">
            <Span class="quiet" text=position />
            <div>
                <Span class="strong cut" text=move || unless_hidden(own.get().proposal) />
                {key}
            </div>
            <ClientText class="hint cut" text=joined />
            {lease}
            <Line class="danger" text=move || own.read().warning />
        </li>
    }
    .into_any()
}
