//! The dialog that deletes a prefix: preview, typed confirmation, progress and result.

use conclave_shared::Envelope;
use conclave_shared::api::keys::PrefixDeleted;
use conclave_shared::{ErrorCode, api::lock::LockList};
use gloo_net::http::Method;
use leptos::prelude::{Get, GetUntracked, RwSignal, Set, Update, With, WithUntracked, untrack};

use super::state::Keys;
use crate::{
    api::{
        self, Live,
        http::FetchRequest,
        write::{ApiWrite, WritePhase},
    },
    dom::{El, View, button, each, effect, el, icon, spawn, switch, target_value},
    model::{
        address::escape,
        failure::ApiError,
        keys::erase::{DeleteProgress, counted, is_one_request, parts, transaction},
        text::grouped,
    },
    parts::{self, toast},
};

/// Maximum number of keys listed in the preview.
const NAMED: usize = 20;

/// State of one deletion, from confirmation to result.
#[derive(Clone, Copy)]
struct Erase {
    keys: Keys,
    progress: RwSignal<DeleteProgress>,
}

/// The dialog; it is open while [`Keys::erasing`] has a prefix. Closing it stops the deletion.
pub(super) fn dialog(keys: Keys) -> View {
    let erase = Erase {
        keys,
        progress: RwSignal::new(DeleteProgress::default()),
    };
    effect(move || {
        if keys.erasing.with(Option::is_none) && untrack(|| erase.is_running()) {
            erase.stop();
        }
    });
    parts::dialog("Delete keys", keys.erasing, move |prefix| {
        if !erase.is_running() {
            erase.progress.set(DeleteProgress::default());
        }
        let has_begun = move || erase.progress.with(|progress| !progress.prefix.is_empty());
        switch(has_begun, move |has_begun| {
            if has_begun {
                erase.running()
            } else {
                erase.question(&prefix)
            }
        })
    })
}

/// The preview of a deletion.
#[derive(Clone, Copy)]
struct DeletePlan {
    /// Number of keys to delete; `None` until the node responds.
    count: RwSignal<Option<u64>>,
    named: RwSignal<Vec<String>>,
    locks: RwSignal<Vec<String>>,
    problem: RwSignal<String>,
}

impl DeletePlan {
    /// Fetches the preview of the keys to delete.
    async fn ask(self, prefix: String) {
        let count = FetchRequest::new(
            Method::DELETE,
            format!(
                "/api/keys?key={}&recursive=true&dry_run=true",
                escape(&prefix)
            ),
        )
        .json::<PrefixDeleted>()
        .await;
        match count {
            Ok(counted) => self.count.set(Some(counted.count)),
            Err(why) => self.problem.set(why.sentence()),
        }
        if let Ok(page) = api::keys::first(&prefix, "", NAMED).await {
            self.named
                .set(page.keys.into_iter().map(|line| line.key).collect());
        }
        let locks = FetchRequest::get(format!("/api/locks?prefix={}", escape(&prefix)));
        if let Ok(list) = locks.json::<LockList>().await {
            let held = |lock: conclave_shared::api::lock::LockInfo| match lock.holder {
                Some(holder) => format!("{} is held by {}", lock.name, holder.owner),
                None => lock.name,
            };
            self.locks.set(list.locks.into_iter().map(held).collect());
        }
    }
}

impl Erase {
    fn is_running(self) -> bool {
        self.progress
            .with_untracked(|progress| !progress.prefix.is_empty() && !progress.is_over)
    }

    fn stop(self) {
        self.progress.update(|progress| progress.is_stopping = true);
    }

    /// Shows the preview and the field for typing the prefix as confirmation.
    fn question(self, prefix: &str) -> View {
        let plan = DeletePlan {
            count: RwSignal::new(None),
            named: RwSignal::new(Vec::new()),
            locks: RwSignal::new(Vec::new()),
            problem: RwSignal::new(String::new()),
        };
        spawn(plan.ask(prefix.to_owned()));
        let typed = RwSignal::new(String::new());
        let expected = prefix.to_owned();
        let is_confirmed = move || {
            let is_typed = typed.with(|typed| *typed == expected);
            is_typed
                && plan
                    .count
                    .with(|count| count.is_some_and(|count| count > 0))
        };
        let (may, target) = (is_confirmed.clone(), prefix.to_owned());
        el("form")
            .attr("novalidate", "")
            .on("submit", move |event| {
                event.prevent_default();
                if untrack(&may) {
                    self.begin(&target, plan.count.get_untracked().unwrap_or_default());
                }
            })
            .child(
                el("h2")
                    .text("Delete all keys starting with ")
                    .child(el("bdi").class("mono keys-wrap").text(prefix)),
            )
            .child(
                el("p")
                    .testid("erase-count")
                    .text_of(move || match plan.count.get() {
                        Some(0) => "No keys match.".to_owned(),
                        Some(count) if is_one_request(count) => {
                            format!("{}, deleted atomically.", counted(count))
                        }
                        Some(count) => format!(
                            "{}, deleted in batches: other clients may see a partial result.",
                            counted(count)
                        ),
                        None => "Counting keys".to_owned(),
                    }),
            )
            .child(problem(plan.problem))
            .child(names("First matching keys", "erase-key", plan.named))
            .child(names(
                "Locks with this prefix (not deleted)",
                "erase-lock",
                plan.locks,
            ))
            .child(typed_field(typed))
            .child(self.question_buttons(plan, is_confirmed))
            .into()
    }

    fn question_buttons(self, plan: DeletePlan, may: impl Fn() -> bool + 'static) -> El {
        let live = Live::from_context();
        el("div")
            .class("dialog-actions")
            .child(button("Cancel").on_click(move || self.keys.erasing.set(None)))
            .child(
                button("")
                    .attr("type", "submit")
                    .class("danger-button")
                    .testid("confirm")
                    .text_of(move || match plan.count.get() {
                        Some(count) => format!("Delete {}", counted(count)),
                        None => "Delete keys".to_owned(),
                    })
                    .flag_of("disabled", move || {
                        live.writes_off.with(Option::is_some) || !may()
                    })
                    .attr_of("title", move || live.writes_off.get()),
            )
    }

    /// Shows the progress, then the result.
    fn running(self) -> View {
        let progress = self.progress;
        let failures = move || progress.with(|progress| progress.failures.clone());
        let failure = |(key, why): (String, String)| {
            el("li")
                .testid("erase-failure")
                .child(el("bdi").class("mono keys-wrap").text(&key))
                .text(&format!(": {why}"))
        };
        let is_over = move || progress.with(|progress| progress.is_over);
        let buttons = move |is_over: bool| -> View {
            if is_over {
                let close = button("Close").testid("erase-close");
                close.on_click(move || self.keys.erasing.set(None)).into()
            } else {
                let stop = button("Stop").testid("erase-stop");
                stop.flag_of("disabled", move || {
                    progress.with(|progress| progress.is_stopping)
                })
                .on_click(move || self.stop())
                .into()
            }
        };
        el("div")
            .class("keys-erasing")
            .child(
                el("h2").text("Deleting keys starting with ").child(
                    el("bdi")
                        .class("mono keys-wrap")
                        .text_of(move || progress.with(|progress| progress.prefix.clone())),
                ),
            )
            .child(
                el("progress")
                    .attr("aria-label", "Keys deleted")
                    .attr_of("max", move || {
                        Some(progress.with(|progress| progress.keys).to_string())
                    })
                    .attr_of("value", move || {
                        Some(
                            progress
                                .with(|progress| progress.deleted + progress.failed)
                                .to_string(),
                        )
                    }),
            )
            .child(
                el("p")
                    .attr("role", "status")
                    .testid("erase-said")
                    .text_of(move || progress.with(DeleteProgress::sentence)),
            )
            .child(switch(
                move || progress.with(|progress| progress.failures.len()),
                move |_| {
                    let failures = untrack(failures);
                    named()
                        .attr("aria-label", "Keys that were not deleted")
                        .children(failures.into_iter().map(failure))
                        .into()
                },
            ))
            .child(
                el("div")
                    .class("dialog-actions")
                    .child(switch(is_over, buttons)),
            )
            .into()
    }

    fn begin(self, prefix: &str, keys: u64) {
        self.progress.set(DeleteProgress::of(prefix, keys));
        let prefix = prefix.to_owned();
        self.keys.run(|| {
            spawn(async move {
                let is_done = is_one_request(keys) && self.at_once(&prefix).await;
                if !is_done {
                    self.in_parts(&prefix).await;
                }
                self.progress.update(|progress| progress.is_over = true);
                if self.keys.erasing.with_untracked(Option::is_none) {
                    toast(self.progress.with_untracked(DeleteProgress::sentence));
                }
            });
        });
    }

    /// Deletes the prefix in one request. Returns false if it now has too many keys.
    async fn at_once(self, prefix: &str) -> bool {
        let write = ApiWrite::delete(prefix).query("recursive", "true");
        match write.send(|_: WritePhase| ()).await {
            Ok(answer) => {
                // A recovered response has no count, so the preview's count is the estimate.
                let count = answer
                    .json::<PrefixDeleted>()
                    .map_or(0, |counted| counted.count);
                self.progress.update(|progress| {
                    progress.deleted = if count > 0 { count } else { progress.keys };
                });
                true
            }
            Err(why) if why.code() == Some(ErrorCode::TooLarge) => false,
            Err(why) => {
                self.progress
                    .update(|progress| progress.fail(prefix, &why.sentence()));
                true
            }
        }
    }

    /// Deletes page by page until done or cancelled. Keys that changed since they were listed are
    /// skipped.
    async fn in_parts(self, prefix: &str) {
        let mut start = String::new();
        loop {
            let page = match api::keys::from(prefix, &start).await {
                Ok(page) => page,
                Err(why) => {
                    return self
                        .progress
                        .update(|progress| progress.fail(prefix, &why.sentence()));
                }
            };
            for part in parts(&page.keys) {
                if self
                    .progress
                    .with_untracked(|progress| progress.is_stopping)
                {
                    return;
                }
                if !self.part(part).await {
                    return;
                }
            }
            match page.keys.last() {
                Some(last) if page.next.is_some() => start = format!("{}\0", last.key),
                _ => return,
            }
        }
    }

    /// Deletes one batch of keys. Returns false if the deletion should stop.
    async fn part(self, keys: &[Envelope]) -> bool {
        let write = ApiWrite::of(Method::POST, "/api/txn")
            .content_type("application/json")
            .body_text(&transaction(keys));
        match write.send(|_: WritePhase| ()).await {
            Ok(_) => {
                self.progress
                    .update(|progress| progress.deleted += keys.len() as u64);
                true
            }
            Err(why) if why.code() == Some(ErrorCode::ConditionFailed) => {
                self.one_by_one(keys).await
            }
            Err(why) => {
                let sentence = why.sentence();
                self.progress.update(|progress| {
                    for line in keys {
                        progress.fail(&line.key, &sentence);
                    }
                });
                false
            }
        }
    }

    /// Deletes keys individually, skipping those that changed since they were listed.
    async fn one_by_one(self, keys: &[Envelope]) -> bool {
        for line in keys {
            let write = ApiWrite::delete(&line.key).cas(line.mod_revision);
            let result = write.send(|_: WritePhase| ()).await;
            let failure = match result {
                Ok(_) => None,
                // Somebody else deleted it.
                Err(why) if why.status() == 404 => None,
                Err(why) if why.status() == 412 => Some(changed(&why)),
                Err(why) => Some(why.sentence()),
            };
            self.progress.update(|progress| match &failure {
                None => progress.deleted += 1,
                Some(why) => progress.fail(&line.key, why),
            });
        }
        true
    }
}

/// Returns the failure reason for a key that changed during the deletion.
fn changed(why: &ApiError) -> String {
    let ApiError::Refused {
        problem: Some(problem),
        ..
    } = why
    else {
        return why.sentence();
    };
    match &problem.current {
        Some(current) => format!(
            "{} changed it meanwhile, at revision {}.",
            current.origin,
            grouped(current.mod_revision)
        ),
        None => why.sentence(),
    }
}

fn typed_field(typed: RwSignal<String>) -> El {
    el("div")
        .class("field")
        .child(
            el("label")
                .attr("for", "erase-typed")
                .text("Type the prefix to confirm"),
        )
        .child(
            el("input")
                .attr("type", "text")
                .attr("id", "erase-typed")
                .attr("autocomplete", "off")
                .attr("autocapitalize", "off")
                .attr("spellcheck", "false")
                .attr("autofocus", "")
                .class("mono")
                .testid("confirm-name")
                .on("input", move |event| typed.set(target_value(&event))),
        )
}

/// A list of names, hidden while empty.
fn names(label: &'static str, testid: &'static str, names: RwSignal<Vec<String>>) -> El {
    el("div")
        .class("keys-section")
        .shown_if(move || names.with(|names| !names.is_empty()))
        .child(el("h3").text(label))
        .child(named().attr("aria-label", label).child(each(
            move || names.get(),
            Clone::clone,
            move |name: RwSignal<String>| {
                let item = el("li").class("mono keys-wrap").testid(testid);
                item.child(el("bdi").text_of(move || name.get()))
            },
        )))
}

/// A list that can also be scrolled with the keyboard.
fn named() -> El {
    el("ul").class("keys-named").attr("tabindex", "0")
}

fn problem(text: RwSignal<String>) -> El {
    el("div")
        .class("problem")
        .attr("role", "alert")
        .shown_if(move || text.with(|text| !text.is_empty()))
        .child(icon("warn"))
        .child(el("span").class("problem-text").text_of(move || text.get()))
}
