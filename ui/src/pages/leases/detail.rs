//! One lease: its TTL, all its keys, and its revocation.

use std::sync::Arc;

use conclave_shared::api::{access::Permission, lease::LeaseInfo};
use leptos::prelude::*;

use super::{LeasesScreen, key_link};
use crate::{
    api::{LiveResource, Login, POLL_INTERVAL_MS, leases},
    browser::{after, focus, spawn_apart},
    model::{
        failure::UserMessage,
        key_id,
        leases::{hexadecimal, time_left},
        locks::etcd::held_by,
        plan::counted,
        text::{exact_duration, grouped},
    },
    parts::{Button, Dialog, Fact, Icon, LoadStatus, ProblemBox, Toasts, ViewState, WhyOff},
};

/// Keys that are listed before the user asks for all.
const INITIAL_KEY_COUNT: usize = 200;
/// Each read returns all keys, so a lease with more of them is read less often.
const SLOW_POLL_KEY_COUNT: u64 = 1_000;
const SLOW_POLL_INTERVAL_MS: u32 = 5_000;

/// The state of the open lease.
#[derive(Clone, Copy)]
struct OpenLease {
    id: StoredValue<String>,
    /// `None` until the lease is loaded, and after its end.
    lease: Signal<Option<Arc<LeaseInfo>>>,
    polled: LiveResource<Option<Arc<LeaseInfo>>>,
    /// Why the last revocation failed.
    problem: RwSignal<UserMessage>,
    is_asking: RwSignal<bool>,
    is_busy: RwSignal<bool>,
}

#[component]
pub(super) fn LeaseDetail(page: LeasesScreen, id: String) -> impl IntoView {
    let route = ViewState::from_context();
    let polled = poll(id.clone());
    let open = OpenLease {
        id: StoredValue::new(id.clone()),
        lease: Signal::derive(move || Option::clone(&*polled.get()?)),
        polled,
        problem: RwSignal::default(),
        is_asking: RwSignal::new(false),
        is_busy: RwSignal::new(false),
    };
    // On a narrow screen the details are above a table that may be long.
    after(0, || {
        focus("main:not(:has(input:focus)) #lease-id");
    });
    let of = move |text: fn(&LeaseInfo) -> String| {
        Signal::derive(move || open.lease.read().as_deref().map(text).unwrap_or_default())
    };
    let left = move || Some(page.left_ms(open.lease.read().as_ref()?, polled.read_ms()));
    let denied = Signal::derive(move || open.denied());
    view! {
        <section class="card lk-detail" data-testid="lease-detail" aria-label=format!("The lease {id}")>
            <header>
                <h2 class="mono" id="lease-id" tabindex="-1">{id.clone()}</h2>
                <a class="button icon-button" aria-label="Close lease details" data-noscroll href=move || route.link("lease", None)>
                    <Icon name="close" />
                </a>
            </header>
            <dl class="properties">
                <Fact label="Hexadecimal" class="mono" testid="lease-hex" value=hexadecimal(&id) />
                <Fact label="TTL left" testid="lease-left" value=move || left().map(time_left).unwrap_or_default() />
                <Fact label="Granted TTL" value=of(|it| exact_duration(it.granted_ttl_ms)) />
                <Fact label="Owner" value=of(|it| it.owner.clone().unwrap_or_default()) />
                <Fact label="Keys" testid="lease-count" value=of(|it| grouped(it.key_count)) />
            </dl>
            <div role="status" data-testid="lease-note" hidden=move || open.lease.read().is_some() && polled.state().note().is_empty()>
                <LoadStatus state=move || polled.state().or_empty(open.lease.read().is_none()) empty="This lease has expired, was revoked or never existed." testid="lease-problem" />
            </div>
            <Button
                class="danger-button"
                testid="lease-revoke"
                label="Revoke…"
                hidden=move || open.lease.read().is_none()
                writes=true
                off=move || denied.get().or_else(|| open.is_busy.get().then(|| "Revoking…".to_owned()))
                on_click=move || open.is_asking.set(true)
            />
            <WhyOff denied />
            <ProblemBox text=open.problem />
            <AllKeys open />
            <Show when=move || open.is_asking.get() && open.lease.read().is_some()>
                <RevokeDialog open keys=open.lease.get_untracked().map_or(0, |it| it.key_count) />
            </Show>
        </section>
    }
}

/// Also reads a lease that is gone: the node may be behind, or a client may choose the id again.
fn poll(id: String) -> LiveResource<Option<Arc<LeaseInfo>>> {
    LiveResource::of(id, async |id, _| Ok(leases::lease(id).await?.map(Arc::new))).every(|lease| {
        match lease {
            Some(Some(lease)) if lease.key_count > SLOW_POLL_KEY_COUNT => SLOW_POLL_INTERVAL_MS,
            Some(None) => SLOW_POLL_INTERVAL_MS,
            _ => POLL_INTERVAL_MS,
        }
    })
}

#[component]
fn AllKeys(open: OpenLease) -> impl IntoView {
    let is_all = RwSignal::new(false);
    // A memo, so that the links are not built again at each read.
    let keys = Memo::new(move |_| {
        open.lease
            .read()
            .as_deref()
            .map(key_id::of_lease)
            .unwrap_or_default()
    });
    let is_cut = move || !is_all.get() && keys.read().len() > INITIAL_KEY_COUNT;
    let links = move || {
        let keys = keys.read();
        let shown = if is_cut() {
            &keys[..INITIAL_KEY_COUNT]
        } else {
            &keys
        };
        shown
            .iter()
            .map(|key| view! { <li>{key_link(key)}</li> }.into_any())
            .collect_view()
    };
    view! {
        <ul class="ls-keys">{links}</ul>
        <Button label="Show all keys" testid="lease-all" hidden=move || !is_cut() on_click=move || is_all.set(true) />
    }
}

#[component]
fn RevokeDialog(open: OpenLease, keys: u64) -> impl IntoView {
    let (close, toasts) = (move || open.is_asking.set(false), Toasts::from_context());
    let locks = open
        .lease
        .get_untracked()
        .map(|it| held_by(&it))
        .unwrap_or_default();
    view! {
        <Dialog label="Revoke a lease" on_close=close>
            <h2>"Revoke this lease?"</h2>
            <dl class="properties">
                <Fact label="Lease" class="mono" value=open.id.get_value() />
                <Fact label="Deletes" testid="revoke-count" value=counted(keys) />
                <Fact label="Gives up the locks" class="mono" testid="revoke-locks" value=locks />
            </dl>
            <p class="quiet">"All keys under the lease are deleted at once, and its client can no longer renew it. This cannot be undone."</p>
            <div class="dialog-actions">
                <Button label="Cancel" testid="cancel" on_click=close />
                <Button class="danger-button" label="Revoke lease" testid="confirm" writes=true on_click=move || open.revoke(toasts, keys) />
            </div>
        </Dialog>
    }
}

impl OpenLease {
    /// Returns why the token may not revoke the lease.
    fn denied(self) -> Option<String> {
        // The node sends the keys only to the owner and to `admin`.
        if self.lease.read().as_ref()?.keys.is_none() {
            return Some(
                "Only the lease's owner or admin can see its keys and revoke it.".to_owned(),
            );
        }
        Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX")
    }

    /// The write goes on if the user leaves, and then reports by a toast.
    fn revoke(self, toasts: Toasts, keys: u64) {
        let id = self.id.get_value();
        self.is_asking.set(false);
        self.is_busy.set(true);
        self.problem.set(UserMessage::default());
        spawn_apart(async move {
            match leases::revoke(&id, keys).await {
                Ok(()) => {
                    toasts.show(format!("Revoked lease {id}."), None);
                    self.polled.refetch();
                }
                Err(why) => {
                    if let Some(unshown) = self.problem.try_set(why.message()) {
                        toasts.show(unshown.prefixed(&format!("Revoking lease {id}: ")), None);
                    }
                }
            }
            self.is_busy.try_set(false);
        });
    }
}
