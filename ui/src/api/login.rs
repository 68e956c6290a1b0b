//! The tab's token. It is used only after the node has asked for one, so an open node never gets it.

use conclave_shared::{
    ErrorCode,
    api::{access::Permission, tokens::TokenKind},
};
use leptos::prelude::*;

use super::http::{FetchRequest, is_https, page_origin};
use crate::{
    browser::{every, forget, is_hidden, listen, spawn_apart, store, stored},
    model::{
        access::{BrowserToken, ListedNames, find_token, is_private, lack_of},
        failure::{ApiError, UserMessage},
        news::Interest,
    },
};

/// Local storage key of the token.
const KEPT: &str = "conclave.token";
/// Local storage key of a mark that lasts from a log-out to the next log-in.
const LOGGED_OUT: &str = "conclave.logged-out";
/// Interval between two reads of a recorded token's permissions, milliseconds.
const PERMISSIONS_INTERVAL_MS: u64 = 5_000;

thread_local! {
    // Not a context, because detached tasks send requests too.
    static LOGIN: Login = Login {
        token: RwSignal::new(None),
        prompt: RwSignal::new(None),
        is_checking: RwSignal::new(false),
        drops_drafts: StoredValue::new(false),
        has_drafts: StoredValue::new(false),
        drafts_owner: RwSignal::new(None),
        narrowings: RwSignal::new(0),
    };
}

/// The log-in state of the tab. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct Login {
    /// The last token that the node accepted; `None` on an open node.
    pub(crate) token: RwSignal<Option<BrowserToken>>,
    /// `Some` while the log-in screen is shown, with the reason if there is one. Requests pause meanwhile,
    /// and the page has no data.
    pub(crate) prompt: RwSignal<Option<UserMessage>>,
    is_checking: RwSignal<bool>,
    /// The user has agreed that a log-out drops the drafts of this tab.
    drops_drafts: StoredValue<bool>,
    /// The tab has drafts, listed or not. They belong to the name of [`Self::token`].
    pub(crate) has_drafts: StoredValue<bool>,
    /// That name, while a token of another name waits behind the log-in screen.
    pub(crate) drafts_owner: RwSignal<Option<String>>,
    /// How often the token was replaced by one that may read less.
    pub(crate) narrowings: RwSignal<u32>,
}

impl Login {
    pub(crate) fn of_tab() -> Self {
        LOGIN.with(|login| *login)
    }

    /// Restores a stored token if the node needs one. Called once, outside any reactive scope,
    /// before the first request.
    pub(crate) async fn restore() {
        let login = Self::of_tab();
        if stored(KEPT).is_some() && identify(None).await.is_err_and(|why| needs_login(&why)) {
            login.check().await;
        }
    }

    /// Logs in, renews and logs out together with the other tabs of this node.
    pub(crate) fn follow_other_tabs(self) {
        let changed = move |_| match (stored(KEPT), self.is_needed()) {
            (Some(_), true) => self.recheck(),
            (Some(kept), false) if untrack(|| self.read(|it| it.text != kept)) == Some(true) => {
                self.recheck();
            }
            (None, false) if self.token.with_untracked(Option::is_some) => self.log_out(),
            _ => {}
        };
        listen(&window(), "storage", Box::new(changed));
    }

    /// Follows the permissions of a recorded token, which can change without an event.
    pub(crate) fn follow_permissions(self) {
        every(PERMISSIONS_INTERVAL_MS, move || {
            let kind = untrack(|| self.read(|it| it.kind));
            if kind == Some(TokenKind::Recorded) && !self.is_needed() && !is_hidden() {
                self.recheck();
            }
        });
    }

    /// Keeps the browser from asking about drafts that the user has given up. Called once, before
    /// the editors listen.
    pub(crate) fn skip_second_question(self) {
        let skip = move |event: web_sys::Event| {
            if self.drops_drafts.get_value() {
                event.stop_immediate_propagation();
            }
        };
        listen(&window(), "beforeunload", Box::new(skip));
    }

    /// As [`Self::log_out`], after the user has agreed to lose the drafts.
    pub(crate) fn log_out_dropping_drafts(self) {
        self.drops_drafts.set_value(true);
        self.log_out();
    }

    /// Returns true while the log-in screen is shown, without reactive tracking.
    pub(crate) fn is_needed(self) -> bool {
        self.prompt.with_untracked(Option::is_some)
    }

    /// Handles a refusal by the serving node. The refused request may have had an earlier token,
    /// so a new request decides.
    pub(super) fn recheck(self) {
        if !self.is_checking.get_untracked() {
            self.is_checking.set(true);
            spawn_apart(async move {
                let kept = stored(KEPT);
                self.check().await;
                self.is_checking.set(false);
                // Another tab has logged in meanwhile.
                if stored(KEPT).is_some_and(|it| Some(it) != kept) {
                    self.recheck();
                }
            });
        }
    }

    async fn check(self) {
        let (before, was_needed) = (self.token.get_untracked(), self.is_needed());
        let kept = stored(KEPT).and_then(|text| find_token(&text).ok());
        let text = kept
            .or_else(|| before.clone().filter(|_| !was_needed).map(|it| it.text))
            .filter(|_| is_private(&page_origin()));
        let result = identify(text.as_deref()).await;
        // The user logged in or out meanwhile.
        if self.token.get_untracked() != before || self.is_needed() != was_needed {
            return;
        }
        match result {
            Ok(token) if token != before || was_needed => self.accept(token),
            Err(why) if needs_login(&why) => {
                self.prompt
                    .set(Some(text.map(|_| why.message()).unwrap_or_default()));
            }
            _ => {}
        }
    }

    /// Stores and uses a pasted token if the node accepts it.
    ///
    /// # Errors
    ///
    /// A message for the user.
    pub(crate) async fn log_in(self, pasted: &str) -> Result<(), UserMessage> {
        let text = find_token(pasted)?;
        let token = identify(Some(&text)).await.map_err(|why| why.message())?;
        Self::keep(&text);
        self.accept(token);
        Ok(())
    }

    /// Stores a token for all tabs of this node.
    pub(super) fn keep(text: &str) {
        forget(LOGGED_OUT);
        store(KEPT, text);
    }

    /// Lets the stored token continue the drafts. A revocation bans a name, so the same person may
    /// return under another.
    pub(crate) fn take_over_drafts(self) {
        self.has_drafts.set_value(false);
        self.recheck();
    }

    fn accept(self, token: Option<BrowserToken>) {
        if let (Some(old), Some(new)) = (self.token.get_untracked(), &token) {
            if self.has_drafts.get_value() && old.claims.name != new.claims.name {
                self.drafts_owner.set(Some(old.claims.name));
                self.prompt.set(Some(UserMessage::default()));
                return;
            }
            if !new.reads_all_of(&old) {
                *self.narrowings.write() += 1;
            }
        }
        self.drafts_owner.set(None);
        self.token.set(token);
        self.prompt.set(None);
    }

    /// Deletes the stored token. The reload releases the tab's locks and drops all data it has read.
    pub(crate) fn log_out(self) {
        store(LOGGED_OUT, "yes");
        forget(KEPT);
        // In another tab, the user can cancel the reload to keep an unsaved edit.
        self.prompt.set(Some(UserMessage::default()));
        drop(window().location().reload());
    }

    /// Returns true if the last thing that this browser did with a token was to log out.
    pub(crate) fn has_logged_out() -> bool {
        stored(LOGGED_OUT).is_some()
    }

    /// Follows the sentence that a list is empty, if the token allows only a part of `prefix`.
    pub(crate) fn unseen_note(self, names: ListedNames, prefix: &str) -> &'static str {
        match self.read(|token| token.may_list(names, prefix)) {
            Some(false) => " There may be some that this token cannot see.",
            _ => "",
        }
    }

    /// Reads from the token with reactive tracking; `None` on an open node.
    pub(crate) fn read<T>(self, read: impl FnOnce(&BrowserToken) -> T) -> Option<T> {
        self.token.with(|token| token.as_ref().map(read))
    }

    pub(crate) fn name(self) -> Option<String> {
        self.read(|token| token.claims.name.clone())
    }

    pub(crate) fn allows(self, needed: Permission<&str>) -> bool {
        self.read(|token| token.claims.allows(needed))
            .unwrap_or(true)
    }

    /// Returns why the token does not allow something, with reactive tracking; `None` if it does.
    pub(crate) fn lacks(self, needed: Permission<&str>) -> Option<String> {
        (!self.allows(needed)).then(|| lack_of(needed))
    }

    /// As [`Self::lacks`], for any permission of a kind, such as `write:PREFIX`.
    pub(crate) fn lacks_any(self, is_kind: fn(&Permission) -> bool, kind: &str) -> Option<String> {
        let has = |it: &Permission| *it == Permission::Admin || is_kind(it);
        let is_denied = self.read(|token| !token.claims.allow.iter().any(has))?;
        is_denied.then(|| format!("Not allowed: this needs a token with {kind}."))
    }

    /// Checks a listing before it is requested, without reactive tracking.
    ///
    /// # Errors
    ///
    /// [`ApiError::NotAllowed`], with the missing permission.
    pub(crate) fn check_listing(self, names: ListedNames, prefix: &str) -> Result<(), ApiError> {
        match self.token.get_untracked() {
            Some(token) if !token.may_list(names, prefix) => Err(ApiError::NotAllowed(format!(
                "{} {}",
                lack_of(Permission::Read(prefix)),
                token.summary()
            ))),
            _ => Ok(()),
        }
    }

    /// The prefix to list for a search; see [`BrowserToken::complete`].
    pub(crate) fn listed_prefix(
        self,
        names: ListedNames,
        search: Option<&str>,
        selected: Option<&str>,
    ) -> String {
        let search = search.unwrap_or_default();
        let prefix = self.read(|token| token.complete(names, search, selected.unwrap_or_default()));
        prefix.flatten().unwrap_or_else(|| search.to_owned())
    }

    /// Reduces a subscription to what the token allows, without reactive tracking.
    pub(super) fn narrow(self, interest: Interest) -> Interest {
        match self.token.get_untracked() {
            Some(token) => token.narrow(&interest),
            None => interest,
        }
    }

    /// The start of a `curl` command for this node. It never contains the real token.
    pub(crate) fn curl(self) -> &'static str {
        match (self.token.get(), is_https()) {
            (None, _) => "curl",
            (Some(_), false) => r#"curl -H "Authorization: Bearer $TOKEN""#,
            (Some(_), true) => r#"curl --cacert ca.pem -H "Authorization: Bearer $TOKEN""#,
        }
    }
}

/// Asks the node for a token's name and present permissions; `None` if the node uses no token.
async fn identify(text: Option<&str>) -> Result<Option<BrowserToken>, ApiError> {
    let own = FetchRequest::get("/api/whoami").trying(text).json().await?;
    Ok(text.and_then(|text| BrowserToken::new(text, own)))
}

fn needs_login(failure: &ApiError) -> bool {
    matches!(
        failure.code(),
        Some(ErrorCode::Unauthenticated | ErrorCode::TlsRequired)
    )
}
