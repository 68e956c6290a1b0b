//! Shared components, which depend on no particular screen.

mod author;
mod button;
mod colours;
mod dialog;
mod diff;
mod drafts;
mod editor_focus;
mod field;
mod fold;
mod key_changes;
mod load_status;
mod menu;
mod plan_preview;
mod prose;
mod rows;
mod search;
mod secret;
mod security;
mod tabs;
mod text;
mod toast;
mod trouble;
mod view_state;

pub(crate) use author::signed;
pub(crate) use button::{Button, Command, CopyButton, WhyOff};
pub(crate) use colours::{colour_spans, coloured};
pub(crate) use dialog::Dialog;
pub(crate) use diff::{Pieces, ValueDiff};
pub(crate) use drafts::{DraftKind, UnsavedDraft, UnsavedDrafts};
pub(crate) use editor_focus::EditorFocus;
pub(crate) use field::{Check, Field, SearchBox};
pub(crate) use fold::Fold;
pub(crate) use key_changes::{ChangeDiff, KeyChanges};
pub(crate) use load_status::LoadStatus;
pub(crate) use menu::Menu;
pub(crate) use plan_preview::PlanPreview;
pub(crate) use prose::Prose;
pub(crate) use rows::Rows;
pub(crate) use search::{KeySearch, MatchText};
pub(crate) use secret::{
    SecretGate, SecretSwitch, SecretsShown, follow_hidden_values, hide_all_values,
    hides_all_values, secret_shown, unless_hidden, with_hiding,
};
pub(crate) use security::CertificateHint;
pub(crate) use tabs::Tabs;
pub(crate) use text::{
    Age, ClientText, Fact, Icon, Line, Mark, MessageLine, Name, ProblemBox, Span, Title,
};
pub(crate) use toast::{ToastList, Toasts, toast};
pub(crate) use trouble::TroublePanel;
pub(crate) use view_state::{ViewState, href, link_to, member_href};

/// Returns the value of an ARIA attribute that is true or false.
pub(crate) const fn aria(is_true: bool) -> &'static str {
    if is_true { "true" } else { "false" }
}
