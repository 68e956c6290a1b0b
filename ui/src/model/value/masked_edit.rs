//! What an editor shows while its secrets are hidden. This text is never edited or saved.

use super::{
    diff::{self, DiffOp},
    editing::EditState,
    secret::{is_partly_shown, is_secret, masked_pair, shortened},
};

/// Returns whether the editor has a value to hide: any value if `key` is `None`, else a secret.
#[must_use]
pub fn has_secret(key: Option<&str>, state: &EditState) -> bool {
    let must_hide = |bytes: &[u8]| key.is_none_or(|key| is_secret(key, bytes));
    let theirs = state.compared.as_ref().and_then(|it| it.theirs.as_ref());
    let mut records = state.opened().into_iter().chain(theirs);
    let mut drafts = state.draft.iter().chain(&state.unmerged);
    records.any(|it| must_hide(&it.bytes)) || drafts.any(|it| must_hide(&it.bytes(None)))
}

/// Describes the draft or else the opened value, and in a conflict the changes of both sides.
/// Without a key, each value is hidden as a whole.
#[must_use]
pub fn masked_edit(key: Option<&str>, state: &EditState) -> String {
    let theirs = state.compared.as_ref().and_then(|it| it.theirs.as_ref());
    let [opened, theirs] = [state.opened(), theirs].map(|it| it.map_or(&[][..], |it| &it.bytes));
    let draft = state.draft.as_ref().map(|it| it.bytes(state.opened()));
    let text = match (&draft, &state.compared) {
        (Some(draft), Some(_)) => {
            // One side that is hidden as a whole may have the same secret as the others.
            let pairs = [(opened, theirs), (opened, draft), (theirs, draft)];
            let key = key.filter(|key| pairs.iter().all(|it| is_partly_shown(key, it.0, it.1)));
            let [theirs, yours] =
                [theirs, draft].map(|new| changed_lines(&masked_pair(key, opened, new)));
            format!("Now on the cluster:\n{theirs}\nYours:\n{yours}")
        }
        (Some(draft), None) => masked_pair(key, opened, draft)[1].clone(),
        (None, _) => masked_pair(key, &[], opened)[1].clone(),
    };
    shortened(&text)
}

fn changed_lines([old, new]: &[String; 2]) -> String {
    let mut text = String::new();
    for row in diff::rows(old, new, 2) {
        text += match row.kind {
            DiffOp::Same => "  ",
            DiffOp::Old => "- ",
            DiffOp::New => "+ ",
            DiffOp::Skipped(_) => "  …",
        };
        for piece in row.pieces {
            text += piece.text.trim_end_matches(['\r', '\n']);
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::model::value::record::{KeyRecord, RecordStamps};

    fn record(text: &str) -> Arc<KeyRecord> {
        let stamps = RecordStamps::default();
        Arc::new(KeyRecord::new(text.into(), String::new(), stamps))
    }

    #[test]
    fn an_editor_shows_its_draft_and_a_conflict_without_the_password() {
        let mut state = EditState::default();
        state.arrived(Ok(record("pool: 1\npassword: hunter1")));
        state.typed("pool: 2\npassword: hunter1");
        let shown = |state: &EditState| masked_edit(Some("db"), state);
        assert_eq!(shown(&state), "pool: 2\npassword: (hidden)");
        state.compare(Ok(record("pool: 1\npassword: hunter2")));
        let text = shown(&state);
        for line in ["+ password: (hidden, new value)", "+ pool: 2"] {
            assert!(text.contains(line), "{text}");
        }
        assert!(!text.contains("hunter"), "{text}");
        assert!(!masked_edit(None, &state).contains("pool"));
        state.typed("pasword: hunter2");
        assert!(!shown(&state).contains("hunter"));
    }

    #[test]
    fn the_draft_of_a_new_key_is_hidden_but_not_its_empty_field() {
        let mut state = EditState::default();
        state.arrived(Err(1));
        for key in [Some("db_password"), None] {
            state.discard();
            assert!(!has_secret(key, &state));
            state.typed("hunter2");
            assert!(has_secret(key, &state));
            assert_eq!(masked_edit(key, &state), "(hidden)");
        }
        assert!(!has_secret(Some("motd"), &state));
    }
}
