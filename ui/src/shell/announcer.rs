//! Tells screen readers about the cluster.

use leptos::prelude::*;

use crate::{
    api::{Health, Live},
    model::live::story::TroubleStory,
    parts::Line,
};

/// Announces leader changes and problems, without the parts that change every second.
#[component]
pub(super) fn Announcer() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let message = RwSignal::new(String::new());
    Effect::new(move |last: Option<Option<String>>| {
        let last = last.flatten();
        let Some((status, leader)) = live
            .status
            .get()
            .and_then(|it| Some((it.clone(), it.leader.clone()?)))
        else {
            return last;
        };
        if let Some(last) = last.filter(|last| *last != leader) {
            message.set(format!(
                "{leader} is leader, term {} (was {last}).",
                status.term
            ));
        }
        Some(leader)
    });
    Effect::new(move |last: Option<Option<String>>| {
        let verdict = health.trouble();
        let label = verdict.as_ref().map(|it| it.label.clone());
        if label != last.flatten() {
            let cluster = live.cluster.get_untracked();
            let story = verdict.map(|it| TroubleStory::of(&it, cluster.as_deref(), ""));
            let text = story.map(|it| format!("{}. {}", it.headline, it.consequence));
            message.set(text.unwrap_or_default());
        }
        label
    });
    view! { <Line class="off-screen" testid="announcer" role="status" text=message /> }
}
