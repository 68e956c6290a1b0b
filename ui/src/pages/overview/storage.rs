//! What the serving node stores, the memory that this takes, and the cluster's last backup.

use conclave_shared::NodeStatus;
use leptos::prelude::*;

use super::{Card, OverviewState, ShareBar, readable_prefix};
use crate::{
    api::Live,
    model::{
        address::Screen,
        overview::backups::last_backup,
        text::{count, grouped, size},
    },
    parts::{Fact, Span, link_to},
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
        (conflicts > 0).then(|| count(conflicts, "key", "keys"))
    });
    let multi = of(|it| {
        let keys = it.multi.as_ref()?.keys;
        (keys > 0).then(|| grouped(keys))
    });
    let capacity = of(|it| {
        Some(match it.memory.as_ref()?.capacity_bytes {
            Some(bytes) => format!(" of {} memory in use", size(bytes)),
            None => " of memory in use, no limit".to_owned(),
        })
    });
    let percent = move || {
        let status = live.status.get()?;
        let memory = status.memory.as_ref()?;
        (memory.used_bytes * 100).checked_div(memory.capacity_bytes?)
    };
    let space = || Some(link_to(Screen::Keys, "folder", &readable_prefix()?));
    view! {
        <Card name="ov-storage" title="Storage" aside=().into_any()>
            <a class="ov-memory" data-testid="memory" href=space data-unlimited=move || percent().is_none()>
                <span>
                    <Span class="ov-memory-used" text=of(|it| Some(size(it.memory.as_ref()?.used_bytes))) />
                    {capacity}
                </span>
                <span class="ov-memory-link">"Space by folder"</span>
                <ShareBar percent=move || percent().unwrap_or(0) />
            </a>
            <dl class="ov-totals" data-testid="totals">
                <Fact label="Keys" testid="total-keys" value=of(|it| Some(grouped(it.keys))) />
                <Fact label="Size" value=of(|it| Some(size(it.bytes))) />
                <Fact label="Locks" value=of(|it| Some(grouped(it.locks))) />
                <Fact label="Free disk" value=of(|it| Some(size(it.disk?.free_bytes))) />
                <Fact label="Multi-master keys" value=multi />
                <div hidden=move || conflicts.read().is_empty()>
                    <dt>"In conflict"</dt>
                    <dd><a data-testid="total-conflicts" href=link_to(Screen::Keys, "space", "multi") + "&conflicts=true">{conflicts}</a></dd>
                </div>
                <Fact label="Last backup" class="ov-backup" testid="last-backup" value=move || last_backup(&shared.topology.read().nodes, shared.now.get()) />
            </dl>
        </Card>
    }
}
