//! One page of leases, or how to get the first one.

use conclave_shared::api::lease::{LeaseInfo, LeaseList};
use leptos::prelude::*;
use web_sys::{Element, MouseEvent};

use super::{LeasesScreen, key_link};
use crate::{
    api::Login,
    browser::node_url,
    model::{
        key_id,
        leases::{expiry, hexadecimal},
        load::LoadState,
        plan::counted,
        text::{count, exact_duration, grouped},
    },
    parts::{Button, Command, Fold, Icon, Line, LoadStatus, Name, Rows, Span, ViewState},
};

#[component]
pub(super) fn AllLeases(page: LeasesScreen) -> impl IntoView {
    let route = ViewState::from_context();
    let of = move |number: fn(&LeaseList) -> u64| page.list.get().as_deref().map(number);
    let shown = move || of(|list| list.leases.len() as u64).unwrap_or(0);
    let next = move || page.list.get()?.next_start.clone();
    let leases = move || {
        page.list
            .get()
            .map(|it| it.leases.clone())
            .unwrap_or_default()
    };
    let has_owners = Memo::new(move |_| leases().iter().any(|lease| lease.owner.is_some()));
    let state = move || page.list.state().or_empty(of(|list| list.count) == Some(0));
    let note = move || match of(|list| list.count) {
        None | Some(0) => String::new(),
        Some(all) if all == shown() => count(all, "lease", "leases"),
        Some(all) => format!("{} of {}", grouped(shown()), count(all, "lease", "leases")),
    };
    view! {
        <section aria-label="All leases">
            <LoadStatus state retry=move || page.list.refetch() />
            <div class="scroll" tabindex="0" role="region" aria-label="Table of leases" hidden=move || shown() == 0>
                <table class="table lk-table ls-table" data-owners=has_owners>
                    <thead>
                        <tr>
                            <th scope="col" class="ls-id">"Lease"</th>
                            <th scope="col" class="ls-hex">"Hexadecimal"</th>
                            <th scope="col">"Keys"</th>
                            <th scope="col" class="ls-owner">"Owner"</th>
                            <th scope="col" class="ls-ttl">"TTL"</th>
                            <th scope="col" class="ls-expiry">"Expires"</th>
                            <td class="lk-opens"></td>
                        </tr>
                    </thead>
                    <tbody>
                        <Rows each=leases key=|lease| lease.id.clone() let:lease>
                            <LeaseLine page lease />
                        </Rows>
                    </tbody>
                </table>
            </div>
            <Show when=move || state() == LoadState::Empty>
                <NoLeases />
            </Show>
            <div class="toolbar">
                <Line class="hint" testid="leases-note" text=note />
                <Button label="First page" testid="leases-first" hidden=move || page.start.read().is_none() on_click=move || route.open("start", None) />
                <Button label="Next page" testid="leases-next" hidden=move || next().is_none() on_click=move || route.open("start", next().as_deref()) />
            </div>
        </section>
    }
}

#[component]
fn LeaseLine(page: LeasesScreen, lease: Memo<LeaseInfo>) -> impl IntoView {
    let (route, id) = (ViewState::from_context(), move || lease.read().id.clone());
    let open = move |event: MouseEvent| {
        let link = event_target::<Element>(&event).closest("a");
        if link.is_ok_and(|link| link.is_none()) {
            route.open("lease", Some(&id()));
        }
    };
    // A memo, so that a link keeps the focus while the TTL changes.
    let first = Memo::new(move |_| lease.with(key_id::of_lease).into_iter().next());
    let others = move || match (first.get(), lease.read().key_count) {
        (_, 0) => "No keys".to_owned(),
        (None, all) => counted(all),
        (Some(_), 1) => String::new(),
        (Some(_), all) => format!("and {} more", grouped(all - 1)),
    };
    view! {
        <tr
            data-testid="lease-row"
            data-lease=id
            data-selected=move || (page.selected.get() == Some(id())).then_some("true")
            on:click=open
        >
            <th scope="row" class="mono lk-name">
                <a class="plain" data-row="" data-noscroll href=move || route.link("lease", Some(&untrack(id)))>{id}</a>
            </th>
            <td class="ls-hex mono"><Span text=move || hexadecimal(&id()) /></td>
            <td class="ls-first">
                <div>{move || first.read().as_deref().map(key_link)} <Span text=others /></div>
            </td>
            <td class="ls-owner"><Name of_client=true text=move || lease.get().owner.unwrap_or_default() /></td>
            <td class="ls-ttl"><Span text=move || exact_duration(lease.read().granted_ttl_ms) /></td>
            <td class="ls-expiry"><Span text=move || expiry(page.left_ms(&lease.read(), page.list.read_ms())) /></td>
            <td class="lk-opens"><Icon name="chevron-right" /></td>
        </tr>
    }
    .into_any()
}

/// The empty state, with the commands that grant a lease and put a key under it.
#[component]
fn NoLeases() -> impl IntoView {
    let command = |arguments: &'static str, path: &'static str| {
        move || {
            format!(
                "{} {arguments} '{}'",
                Login::of_tab().curl(),
                node_url(path)
            )
        }
    };
    view! {
        <div class="empty ls-empty" data-testid="leases-empty">
            <Icon name="leases" />
            <h2>"No leases"</h2>
            <p>"The keys under a lease are deleted together when it ends."</p>
            <Fold label="How to grant one" testid="leases-how">
                <p>"Grant a lease, then write a key with its id:"</p>
                <Command testid="lease-grant" text=command(r#"-d '{"ttl_ms":60000}'"#, "/api/leases") />
                <Command text=command("-X PUT -d up", "/api/keys/services/a?lease=ID") />
            </Fold>
        </div>
    }
}
