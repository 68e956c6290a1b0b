//! The "New key" dialog, which completes and checks the name as the user types.

use std::sync::Arc;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{
    state::Keys,
    value::{forms::FormDrafts, showing::SHOW_FIRST, text_area::TextArea, undo::UndoableSave},
};
use crate::{
    api::{
        self, LiveResource, Login,
        write::{ApiWrite, WritePhase},
    },
    browser::{TaskScope, focus, pause},
    model::{
        failure::{ApiError, UserMessage},
        invisible::visible,
        key_id,
        keys::name::{name_doubt, name_problem, ttl_seconds},
        text::grouped,
        value::{
            indentation, secret,
            syntax::{self, SyntaxLoss, SyntaxRule},
        },
    },
    parts::{
        Button, Dialog, Field, Line, MessageLine, Rows, SecretGate, Span, hides_all_values,
        secret_shown, signed, toast,
    },
};

/// Debounce delay for typing, in milliseconds.
const TYPING_DELAY_MS: u32 = 120;
/// Maximum number of name suggestions.
const MAX_SUGGESTIONS: usize = 8;

/// The form's input and validation state.
#[derive(Clone, Copy)]
struct CreateForm {
    keys: Keys,
    name: RwSignal<String>,
    value: RwSignal<String>,
    ttl: RwSignal<String>,
    /// Suggestions: existing names that start with the typed text.
    offered: RwSignal<Vec<String>>,
    /// Revision of the existing key with the typed name; 0 if the name is free.
    exists: RwSignal<u64>,
    /// The progress or error message, and whether it is about the TTL.
    message: RwSignal<UserMessage>,
    is_ttl_invalid: RwSignal<bool>,
    is_busy: RwSignal<bool>,
    /// The name under which the present value or name was warned of. Submitting the same again
    /// creates the key.
    warned: RwSignal<Option<String>>,
    /// What is shown of a value with a secret; `None` for any other value.
    masked: Memo<Option<String>>,
    is_secret_shown: RwSignal<bool>,
}

#[component]
pub(super) fn CreateDialog(keys: Keys, name: String) -> impl IntoView {
    let [typed_name, value, ttl] = expect_context::<FormDrafts>().new_key;
    let is_reopened = RwSignal::new(!value.read_untracked().is_empty());
    let start_anew = move || {
        typed_name.set(name.clone());
        value.set(String::new());
        ttl.set(String::new());
        is_reopened.set(false);
    };
    if !is_reopened.get_untracked() {
        start_anew();
    }
    let is_secret_shown = secret_shown();
    // Typing does not count, so that the field never disappears while the user types.
    let masked = Memo::new(move |_| {
        let (hides_all, _, _) = (hides_all_values(), is_secret_shown.get(), is_reopened.get());
        let text = value.get_untracked();
        match text.as_bytes() {
            [] => None,
            bytes if hides_all => Some(secret::hidden(bytes)),
            bytes => secret::masked(&typed_name.read_untracked(), bytes),
        }
    });
    let form = CreateForm {
        keys,
        name: typed_name,
        value,
        ttl,
        offered: RwSignal::default(),
        exists: RwSignal::default(),
        message: RwSignal::default(),
        is_ttl_invalid: RwSignal::default(),
        is_busy: RwSignal::default(),
        warned: RwSignal::default(),
        masked,
        is_secret_shown,
    };
    form.follow_name();
    let is_off =
        move || form.is_busy.get() || form.exists.get() > 0 || form.name_problem().is_some();
    let scope = TaskScope::current();
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        signed(scope, Arc::new(move || form.create()));
    };
    view! {
        <Dialog label="New key" on_close=move || form.close()>
            <form novalidate on:submit=submit>
                <h2>"New key"</h2>
                <p class="hint" hidden=move || !is_reopened.get()>
                    "This is your unsaved draft. "
                    <Button class="link-button" label="Delete draft" testid="draft-delete" on_click=move || { start_anew(); focus("[data-testid=key-name]"); } />
                </p>
                <NameField form />
                <ValueField form />
                <Field
                    label="Expires after (optional)"
                    testid="key-ttl"
                    placeholder="such as 90s, 10m, 2h or 1d"
                    described_by="create-said"
                    invalid=form.is_ttl_invalid
                    value=form.ttl
                />
                <MessageLine class="danger" id="create-said" testid="create-said" role="status" text=form.message />
                <div class="dialog-actions">
                    <Button label="Cancel" on_click=move || form.close() />
                    <Button class="primary" testid="key-create" label=move || if form.is_warned() { "Create anyway" } else { "Create key" } writes=true off=move || is_off().then(String::new) />
                </div>
            </form>
        </Dialog>
    }
}

#[component]
fn ValueField(form: CreateForm) -> impl IntoView {
    const HINT: &str = "create-tab-hint";
    let value = form.value;
    let text = Memo::new(move |_| value.get());
    let rule = Memo::new(move |_| SyntaxRule::of(&form.name.read(), None));
    let typed = move |typed: String| {
        value.set(typed);
        // The warning was about the earlier text.
        if form.warned.write().take().is_some() {
            form.message.set(UserMessage::default());
        }
    };
    view! {
        <div class="field value-new">
            <span class="label">"Value"</span>
            <SecretGate masked=form.masked.into() is_shown=form.is_secret_shown hint=SHOW_FIRST>
                <TextArea text rule label="Value".to_owned() testid="key-value" hint=HINT on_input=typed />
            </SecretGate>
            <Line class="hint" id=HINT testid="tab-hint" text=move || indentation::hint(&value.read()) />
        </div>
    }
    .into_any()
}

#[component]
fn NameField(form: CreateForm) -> impl IntoView {
    let hint = move || match form.exists.get() {
        0 => form
            .name_problem()
            .unwrap_or_else(|| "This name is free.".to_owned()),
        revision => format!("Exists at revision {}. ", grouped(revision)),
    };
    let offer = move |name: Memo<String>| {
        let take = move || {
            form.name.set(name.get_untracked());
            focus("[data-testid=key-name]");
        };
        view! { <Button class="mono keys-offer" testid="key-offer" label=move || visible(&name.read()) on_click=take /> }
    };
    view! {
        <div class="field">
            <Field label="Name" testid="key-name" described_by="key-name-said" autofocus=true value=form.name />
            <p id="key-name-said" class="hint" data-testid="key-name-said">
                <Span text=hint />
                <Button
                    class="link-button"
                    testid="key-open"
                    label="Open it"
                    hidden=move || form.exists.get() == 0
                    on_click=move || form.open(&form.name.get_untracked())
                />
            </p>
            <div class="keys-offers" role="group" aria-label="Names with this prefix">
                <Rows each=move || form.offered.get() key=String::clone children=offer />
            </div>
        </div>
    }
}

impl CreateForm {
    fn name_problem(self) -> Option<String> {
        let name = self.name.read();
        name_problem(&name).or_else(|| Login::of_tab().lacks(Permission::Write(&name)))
    }

    fn is_warned(self) -> bool {
        self.warned.get() == Some(self.name.get())
    }

    fn follow_name(self) {
        Effect::new(move || {
            self.name.track();
            self.exists.set(0);
            // A warning was for the name before.
            if self.warned.get_untracked().is_some() {
                self.warned.set(None);
                self.message.set(UserMessage::default());
            }
        });
        LiveResource::<()>::new(self.name.into(), async move |name, _| {
            self.look_up(name).await
        })
        .with_pause(TYPING_DELAY_MS)
        .on_events(move |event| {
            let name = event.name_text().filter(|_| event.key_id().is_some());
            name.is_some_and(|it| it.starts_with(&*self.name.read_untracked()))
        })
        // After a refusal, somebody else may have created the key.
        .on_signal(move || self.is_busy.track());
    }

    /// Fetches name suggestions and checks whether the key exists.
    async fn look_up(self, name: &str) -> Result<(), ApiError> {
        pause(TYPING_DELAY_MS).await;
        let mut page = api::keys::first(name, "/", MAX_SUGGESTIONS).await?;
        page.keys.retain(|line| line.key_base64.is_none());
        let own = page.keys.iter().find(|line| line.key == name);
        self.exists.set(own.map_or(0, |line| line.mod_revision));
        let keys = page.keys.into_iter().map(|line| line.key);
        let folders = page.folders.into_iter().map(|folder| folder.prefix);
        let mut names: Vec<String> = keys.chain(folders).filter(|other| *other != name).collect();
        names.sort_unstable();
        self.offered.set(names);
        Ok(())
    }

    /// Closes the dialog and opens a key's value.
    fn open(self, name: &str) {
        let (route, key) = (self.keys.route, key_id::of(name.as_bytes()));
        let address = route.address.get_untracked().with("past", None);
        route.go(&address.with("key", Some(&key)), false);
        self.close();
    }

    fn close(self) {
        if !self.value.read_untracked().is_empty() && !self.is_busy.get_untracked() {
            toast("Draft kept. \"New key\" opens it again.");
        }
        self.keys.creating.set(None);
    }

    /// Returns the warning about a name or a value that is probably a slip.
    fn warning(self, name: &str, value: &str) -> Option<String> {
        let loss = SyntaxLoss::of(name, None, Some(value)).map(|loss| {
            let (format, mut fault) = match loss {
                SyntaxLoss::Json(fault) => ("JSON", fault),
                SyntaxLoss::Yaml(fault) => ("YAML", fault),
                SyntaxLoss::Toml(fault) => ("TOML", fault),
            };
            // After its position, the fault may quote the value.
            if self.masked.read_untracked().is_some() && !self.is_secret_shown.get_untracked() {
                fault.truncate(fault.find(':').unwrap_or(fault.len()));
            }
            format!("This is not valid {format}. {fault}")
        });
        match (loss, name_doubt(name)) {
            (Some(loss), Some(doubt)) => Some(format!("{loss} {doubt}")),
            (loss, doubt) => loss.or(doubt),
        }
    }

    fn create(self) {
        let (name, value) = (self.name.get_untracked(), self.value.get_untracked());
        let mut write = ApiWrite::put(&key_id::of(name.as_bytes()))
            .cas(0)
            .content_type(syntax::content_type(&name, &value))
            .body_text(&value);
        let ttl = self.ttl.get_untracked();
        let seconds = Some(ttl.trim())
            .filter(|text| !text.is_empty())
            .map(ttl_seconds);
        self.is_ttl_invalid.set(matches!(seconds, Some(Err(_))));
        match seconds {
            Some(Err(why)) => return self.message.set(why.into()),
            Some(Ok(seconds)) => write = write.query("ttl", &format!("{seconds}s")),
            None => {}
        }
        if !untrack(|| self.is_warned())
            && let Some(warning) = self.warning(&name, &value)
        {
            self.warned.set(Some(name));
            return self.message.set(warning.into());
        }
        self.is_busy.set(true);
        self.message.set(UserMessage::default());
        // The write goes on if the dialog is closed, and then reports by a toast.
        expect_context::<FormDrafts>().scope.spawn(async move {
            let phase = move |phase: WritePhase| {
                if phase != WritePhase::Sent {
                    self.message
                        .try_set("Checking whether the key was created…".into());
                }
            };
            let result = write.send(phase).await;
            let is_open = self.is_busy.try_set(false).is_none();
            match result {
                Ok(answer) => {
                    let revision = answer.number("conclave-revision").unwrap_or_default();
                    let done = UndoableSave::Key {
                        id: key_id::of(name.as_bytes()),
                        revision,
                        replaced: None,
                    };
                    done.offer(format!("Created {name} at revision {}", grouped(revision)).into());
                    if self.value.get_untracked() == value {
                        self.value.set(String::new());
                    }
                    if is_open {
                        self.open(&name);
                    }
                }
                Err(why) if is_open => self.message.set(why.message()),
                Err(why) => toast(why.message().prefixed(&format!("Creating {name}: "))),
            }
        });
    }
}
