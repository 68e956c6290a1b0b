//! The dialog that creates, changes, replaces, revokes or deletes a token, and shows a new one once.

use conclave_shared::api::tokens::{CreateToken, TokenChanged};
use leptos::prelude::*;

use super::AccessScreen;
use crate::{
    api::{Login, tokens},
    browser::{after, focus, now_ms, spawn},
    model::{
        failure::UserMessage,
        keys::name::ttl_seconds,
        text::age,
        tokens::{TokenAction, permission_list, read_permissions},
    },
    parts::{Button, CopyButton, Dialog, Field, Line, ProblemBox, Span, toast, unless_hidden},
};

/// State of the open dialog.
#[derive(Clone, Copy)]
struct TokenForm {
    screen: AccessScreen,
    action: TokenAction,
    name: RwSignal<String>,
    permissions: RwSignal<String>,
    ttl: RwSignal<String>,
    problem: RwSignal<UserMessage>,
    is_busy: RwSignal<bool>,
    /// The new token. It exists nowhere else, and ends with the dialog.
    token: RwSignal<String>,
    /// Names the members that have not applied the change.
    behind: RwSignal<String>,
}

pub(super) fn dialog(screen: AccessScreen, action: TokenAction) -> AnyView {
    let (name, allow) = screen.shown.get_value();
    let form = TokenForm {
        screen,
        action,
        name: RwSignal::new(name),
        permissions: RwSignal::new(permission_list(&allow, "\n")),
        ttl: RwSignal::default(),
        problem: RwSignal::default(),
        is_busy: RwSignal::default(),
        token: RwSignal::default(),
        behind: RwSignal::default(),
    };
    let body = move || match form.token.read().is_empty() {
        true => untrack(|| form.question()),
        false => untrack(|| form.new_token()),
    };
    // A slip of the hand must not lose a new token.
    let stays = move || form.is_busy.get() || !form.token.read().is_empty();
    view! { <Dialog label="Token" on_close=move || form.close() stays>{body}</Dialog> }.into_any()
}

impl TokenForm {
    fn close(self) {
        self.screen.action.set(None);
    }

    fn question(self) -> AnyView {
        let (action, name) = (self.action, self.name.get());
        let [verb, _, meaning] = action.words();
        let is_new = action == TokenAction::Create;
        let title = format!("{verb} {}", if is_new { "a token" } else { &name });
        let mut warning = String::new();
        if Login::of_tab().name().as_ref() == Some(&name) {
            warning += "This page uses this token. ";
        }
        let own_end = Login::of_tab().read(|it| it.claims.expires).flatten();
        if let Some(end) = own_end.filter(|_| action.issues()) {
            let left = age((end * 1_000).saturating_sub(now_ms() as u64));
            warning +=
                &format!("Your own access ends in {left}, so the token needs a shorter TTL.");
        }
        let created = self.screen.list.look(|it| it.created_by(&name));
        if action.ends_access() && !created.is_empty() {
            warning +=
                &format!("It has created or replaced these tokens, which stay valid: {created}.");
        }
        let submit = move |event: web_sys::SubmitEvent| {
            event.prevent_default();
            if !self.is_busy.get_untracked() {
                spawn(self.run());
            }
        };
        let ttl = if is_new {
            "never expires"
        } else {
            "the recorded expiry, if any"
        };
        let busy = move || self.is_busy.get().then(String::new);
        view! {
            <form class="access-form" on:submit=submit>
                <h2>{title}</h2>
                <Line text=meaning />
                <Line class="warn" testid="token-warning" text=warning />
                {is_new.then(|| view! { <Field label="Name" testid="token-name" autofocus=true value=self.name /> }.into_any())}
                {(!action.ends_access()).then(|| self.permissions_field())}
                {action.issues().then(|| view! { <Field label="TTL, such as 90d (optional)" testid="token-ttl" placeholder=ttl value=self.ttl /> }.into_any())}
                <ProblemBox testid="token-problem" text=self.problem />
                <div class="dialog-actions">
                    <Button label="Cancel" testid="cancel" off=busy on_click=move || self.close() />
                    <Button class=if action.ends_access() { "danger-button" } else { "primary" } label=verb testid="confirm" writes=true off=busy />
                </div>
            </form>
        }
        .into_any()
    }

    fn permissions_field(self) -> AnyView {
        view! {
            <label class="field">
                <span class="label">"Permissions, one on each line"</span>
                <textarea
                    class="mono"
                    rows="4"
                    data-testid="token-permissions"
                    autocapitalize="off"
                    spellcheck="false"
                    prop:value=move || self.permissions.get()
                    on:input=move |event| self.permissions.set(event_target_value(&event))
                ></textarea>
            </label>
            <Line class="hint" text="Use status, read:PREFIX, write:PREFIX, lock:PREFIX or admin. An empty prefix matches everything." />
        }
        .into_any()
    }

    fn new_token(self) -> AnyView {
        after(0, || _ = focus("dialog [data-testid=copy]"));
        view! {
            <h2>"Copy the new token"</h2>
            <Line text=format!("The token “{}” is shown only now. If it is lost, replace it.", self.name.get()) />
            <div class="command">
                <code><Span testid="token-text" text=move || unless_hidden(self.token.get()) /></code>
                <CopyButton text=self.token />
            </div>
            <Line class="warn" text=self.behind />
            <div class="dialog-actions"><Button label="Done" testid="cancel" on_click=move || self.close() /></div>
        }
        .into_any()
    }

    async fn run(self) {
        self.is_busy.set(true);
        self.problem.set(UserMessage::default());
        let result = self.send().await;
        self.is_busy.set(false);
        self.screen.list.refetch();
        let changed = match result {
            Ok(changed) => changed,
            Err(why) => return self.problem.set(why),
        };
        let behind = match changed.members_behind.join(", ").as_str() {
            "" => String::new(),
            members => format!(" Not yet applied on {members}."),
        };
        if let Some(token) = changed.token {
            self.behind.set(behind);
            self.token.set(token);
        } else {
            let [verb, ..] = self.action.words();
            toast(format!("{verb}d {}.{behind}", changed.name));
            self.close();
        }
    }

    async fn send(self) -> Result<TokenChanged, UserMessage> {
        let mut token = CreateToken {
            name: self.name.get_untracked().trim().to_owned(),
            allow: Vec::new(),
            ttl_ms: None,
            replace: self.action == TokenAction::Replace,
        };
        if !self.action.ends_access() {
            let (typed, (_, shown)) = (
                self.permissions.get_untracked(),
                self.screen.shown.get_value(),
            );
            token.allow = read_permissions(&typed, &shown)?;
        }
        let ttl = self.ttl.get_untracked();
        if !ttl.trim().is_empty() {
            token.ttl_ms = Some(ttl_seconds(&ttl)? * 1_000);
        }
        let changed = tokens::change(self.action, token).await;
        changed.map_err(|why| self.action.failure(&why))
    }
}
