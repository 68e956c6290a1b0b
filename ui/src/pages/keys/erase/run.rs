//! Deletes a prefix, in one request or in batches.

use conclave_shared::{Envelope, ErrorCode, api::keys::PrefixDeleted};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::Erase;
use crate::{
    api::{
        self,
        write::{ApiWrite, WritePhase},
    },
    model::{
        failure::ApiError,
        key_id,
        keys::erase::{DeleteProgress, is_one_request, parts, transaction},
        text::grouped,
    },
    parts::toast,
};

impl Erase {
    pub(super) fn begin(self, prefix: String, keys: u64) {
        self.progress.set(DeleteProgress::of(&prefix, keys));
        self.keys.scope.spawn(async move {
            let is_done = is_one_request(keys) && self.at_once(&prefix).await;
            if !is_done {
                self.in_parts(&prefix).await;
            }
            self.progress.update(|progress| progress.is_over = true);
            if self.keys.erasing.read_untracked().is_none() {
                toast(self.progress.with_untracked(DeleteProgress::sentence));
            }
        });
    }

    /// Deletes the prefix in one request. Returns false if it now has too many keys.
    async fn at_once(self, prefix: &str) -> bool {
        let write = ApiWrite::delete(&key_id::of(prefix.as_bytes())).query("recursive", "true");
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
            let last = page.keys.last().map(key_id::of_record);
            match last.as_deref().and_then(key_id::after) {
                Some(next) if page.next.is_some() => start = next,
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
            let write = ApiWrite::delete(&key_id::of_record(line)).cas(line.mod_revision);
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
