//! What the serving node stores, the memory that this takes, and the cluster's last backup.

use conclave_shared::{NodeStatus, api::access::Permission};
use leptos::prelude::*;

use super::{Card, Figure, OverviewState, ShareBar, readable_prefix};
use crate::{
    api::{Live, Login},
    model::{
        address::Screen,
        overview::backups::last_backup,
        text::{count, grouped, size},
    },
    parts::{Fact, link_to},
};

#[component]
pub(super) fn StorageCard(shared: OverviewState) -> impl IntoView {
    let live = Live::from_context();
    let of = move |text: fn(&NodeStatus) -> Option<String>| {
        Signal::derive(move || {
            live.status
                .get()
                .and_then(|it| text(&it))
                .unwrap_or_default()
        })
    };
    let conflicts = of(|it| {
        let conflicts = it.multi.as_ref()?.conflicts;
        // The node counts all keys, and the list has only those that the token may read.
        let scope = if Login::of_tab().allows(Permission::Read("")) {
            ""
        } else {
            " in all prefixes"
        };
        (conflicts > 0).then(|| count(conflicts, "key", "keys") + scope)
    });
    let multi = of(|it| {
        let keys = it.multi.as_ref()?.keys;
        (keys > 0).then(|| grouped(keys))
    });
    let memory = move || {
        let status = live.status.get()?;
        let memory = &status.memory;
        let capacity = match memory.capacity_bytes {
            Some(bytes) => format!("of {} memory in use", size(bytes)),
            None => "of memory in use, no limit".to_owned(),
        };
        Some((size(memory.used_bytes), capacity))
    };
    let percent = move || {
        let status = live.status.get()?;
        let memory = &status.memory;
        (memory.used_bytes * 100).checked_div(memory.capacity_bytes?)
    };
    let space = || Some(link_to(Screen::Keys, "folder", &readable_prefix()?) + "&tab=space");
    let aside = view! { <a class="plain" href=space hidden=move || space().is_none()>"Space by folder"</a> };
    view! {
        <Card name="ov-storage" title="Storage" aside=aside.into_any()>
            <Figure testid="memory" text=move || memory().unwrap_or_default() />
            <ShareBar percent />
            <dl class="ov-totals" data-testid="totals">
                <Fact label="Keys" testid="total-keys" value=of(|it| Some(grouped(it.keys))) />
                <Fact label="Free disk" value=of(|it| Some(size(it.disk?.free_bytes))) />
                <Fact label="Last backup" testid="last-backup" value=move || last_backup(&shared.topology.read().nodes, shared.now.get()) />
                <Fact label="Multi-master keys" value=multi />
                <div hidden=move || conflicts.read().is_empty()>
                    <dt>"In conflict"</dt>
                    <dd><a data-testid="total-conflicts" href=link_to(Screen::Keys, "space", "multi") + "&conflicts=true">{conflicts}</a></dd>
                </div>
            </dl>
        </Card>
    }
}
