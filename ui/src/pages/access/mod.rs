//! The Access screen: the tab's own permissions, and with `admin` everybody who has access.

mod change;
mod table;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{LiveResource, Login, tokens},
    browser::time_of,
    model::{
        access::BrowserToken,
        tokens::{AccessTable, TokenAction, kind_word, permission_list},
    },
    parts::{Button, Fact, Line, SearchBox, Title},
};

/// Interval between two reads of the list. The node asks all members for it. Milliseconds.
const LIST_INTERVAL_MS: u32 = 5_000;

/// What the parts of this screen share.
#[derive(Clone, Copy)]
struct AccessScreen {
    list: LiveResource<AccessTable>,
    /// The action of the open dialog.
    action: RwSignal<Option<TokenAction>>,
    /// The name and the permissions that the row showed when the dialog opened.
    shown: StoredValue<(String, Vec<Permission>)>,
}

impl AccessScreen {
    fn ask(self, action: TokenAction, name: String, allow: Vec<Permission>) {
        self.shown.set_value((name, allow));
        self.action.set(Some(action));
    }
}

pub(super) fn page() -> AnyView {
    let login = Login::of_tab();
    let is_admin = Memo::new(move |_| login.name().is_some() && login.allows(Permission::Admin));
    let content = move || match is_admin.get() {
        true => untrack(everybody),
        false => view! { <Title text="Access" /> }.into_any(),
    };
    let of = move |text: fn(&BrowserToken) -> String| {
        Signal::derive(move || login.read(text).unwrap_or_default())
    };
    let open = move || match login.name() {
        Some(_) => "",
        None => {
            "This node serves clients without a token, so everybody who reaches it can do everything."
        }
    };
    view! {
        <div class="screen access">
            {content}
            <Line class="quiet" testid="access-open" text=open />
            <section data-testid="access-own" hidden=move || login.name().is_none()>
                <h2>"Your access"</h2>
                <dl class="properties">
                    <Fact label="Name" class="mono" value=of(|it| it.claims.name.clone()) />
                    <Fact label="Kind" value=of(|it| kind_word(Some(it.kind)).to_owned()) />
                    <Fact label="Permissions" class="mono" value=of(|it| permission_list(&it.claims.allow, "\n")) />
                    <Fact label="Expires" value=of(|it| it.claims.expires.map_or("Never".to_owned(), |end| time_of(end * 1_000))) />
                </dl>
            </section>
        </div>
    }
    .into_any()
}

fn everybody() -> AnyView {
    let screen = AccessScreen {
        list: LiveResource::of(String::new(), async |_, _| tokens::list().await)
            .every(|_| LIST_INTERVAL_MS),
        action: RwSignal::new(None),
        shown: StoredValue::default(),
    };
    let create = move || screen.ask(TokenAction::Create, String::new(), Vec::new());
    let dialog = move || {
        let action = screen.action.get()?;
        Some(untrack(|| change::dialog(screen, action)))
    };
    view! {
        <Title text="Access">
            <div class="toolbar">
                <SearchBox param="write" testid="access-write" label="Who can write this key or prefix" placeholder="Who can write…" />
                <SearchBox param="name" testid="access-name" label="Filter by name" placeholder="Filter by name" />
                <Button label="New token" icon="plus" testid="token-create" on_click=create />
            </div>
        </Title>
        <Line class="warn" testid="access-gaps" text=move || screen.list.look(|it| it.gaps.clone()) />
        {table::table(screen)}
        <Line
            class="hint"
            text="Whoever has the cluster's secret can make further tokens. Those, and log-ins, are listed only if a member has seen them in use since its start."
        />
        {dialog}
    }
    .into_any()
}
