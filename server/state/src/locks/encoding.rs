//! How locks are stored and hashed.
//!
//! A lock that format 5 can express has the bytes and the digest of that format. They begin with
//! the holder's session, which is never 0. Any other lock begins with 0, and has the form of format 6.

use std::fmt;
use std::sync::Arc;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Claim, Holder, Lock, LockLimit, LockName, SessionId};

/// Stands in place of the first session in a lock of format 6.
const FORMAT_6_MARK: SessionId = SessionId(0);

/// The fields of a claim between its session and its limit.
#[derive(Serialize, Deserialize)]
struct ClaimFields<'a> {
    owner: &'a str,
    node: &'a str,
    ttl_ms: u64,
    deadline_ms: u64,
    since_ms: u64,
}

type ClaimForm5<'a> = (SessionId, ClaimFields<'a>);
type ClaimForm6<'a> = (ClaimForm5<'a>, LockLimit);

/// Follows the holder's session.
#[derive(Serialize, Deserialize)]
struct LockForm5<'a> {
    #[serde(borrow)]
    holder: ClaimFields<'a>,
    token: u64,
    waiters: Vec<ClaimForm5<'a>>,
}

/// Follows [`FORMAT_6_MARK`].
#[derive(Serialize, Deserialize)]
struct LockForm6<'a> {
    /// Each with its token, and the revision of its grant.
    #[serde(borrow)]
    holders: Vec<(ClaimForm6<'a>, u64, u64)>,
    waiters: Vec<ClaimForm6<'a>>,
}

impl Claim {
    fn form_5(&self) -> ClaimForm5<'_> {
        let fields = ClaimFields {
            owner: &self.owner,
            node: &self.node,
            ttl_ms: self.ttl_ms,
            deadline_ms: self.deadline_ms,
            since_ms: self.since_ms,
        };
        (self.session, fields)
    }

    fn form_6(&self) -> ClaimForm6<'_> {
        (self.form_5(), self.limit)
    }

    fn of_form_5(form: ClaimForm5<'_>) -> Self {
        Self::of_form_6((form, LockLimit::ONE))
    }

    fn of_form_6(((session, fields), limit): ClaimForm6<'_>) -> Self {
        Self {
            session,
            owner: Arc::from(fields.owner),
            node: Arc::from(fields.node),
            ttl_ms: fields.ttl_ms,
            deadline_ms: fields.deadline_ms,
            since_ms: fields.since_ms,
            limit,
        }
    }
}

/// Returns true if format 5 can express a claim. `grant` is a holder's token and revision.
fn fits_format_5(claim: &Claim, grant: Option<(u64, u64)>) -> bool {
    claim.limit == LockLimit::ONE && grant.is_none_or(|(token, revision)| token == revision)
}

/// Returns the digest of one claim. `grant` is a holder's token and revision.
pub(super) fn hash(name: &LockName, claim: &Claim, grant: Option<(u64, u64)>) -> u64 {
    let bytes = if fits_format_5(claim, grant) {
        postcard::to_allocvec(&(name, claim.form_5(), grant.map(|(token, _)| token)))
    } else {
        postcard::to_allocvec(&(name, FORMAT_6_MARK, claim.form_6(), grant))
    };
    // Serialising a claim cannot fail.
    xxh3_64(&bytes.unwrap_or_default())
}

impl Serialize for Lock {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let [holder] = &self.holders[..]
            && holder.claim.session != FORMAT_6_MARK
            && fits_format_5(&holder.claim, Some((holder.token, holder.revision)))
            && self.waiters.iter().all(|it| fits_format_5(it, None))
        {
            let (session, fields) = holder.claim.form_5();
            let form = LockForm5 {
                holder: fields,
                token: holder.token,
                waiters: self.waiters.iter().map(Claim::form_5).collect(),
            };
            return (session, form).serialize(serializer);
        }
        let holders = self.holders.iter();
        let holders = holders.map(|it| (it.claim.form_6(), it.token, it.revision));
        let form = LockForm6 {
            holders: holders.collect(),
            waiters: self.waiters.iter().map(Claim::form_6).collect(),
        };
        (FORMAT_6_MARK, form).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Lock {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, LockVisitor)
    }
}

struct LockVisitor;

impl<'de> Visitor<'de> for LockVisitor {
    type Value = Lock;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a lock")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Lock, A::Error> {
        let incomplete = || A::Error::custom("a lock without a holder");
        let session: SessionId = parts.next_element()?.ok_or_else(incomplete)?;
        let lock = if session == FORMAT_6_MARK {
            parts.next_element()?.map(decode_format_6)
        } else {
            let form = parts.next_element()?;
            form.map(|form| decode_format_5(session, form))
        };
        lock.filter(|lock| !lock.holders.is_empty())
            .ok_or_else(incomplete)
    }
}

fn decode_format_5(session: SessionId, form: LockForm5<'_>) -> Lock {
    Lock {
        waiters: form.waiters.into_iter().map(Claim::of_form_5).collect(),
        ..Lock::held(Claim::of_form_5((session, form.holder)), form.token)
    }
}

fn decode_format_6(form: LockForm6<'_>) -> Lock {
    let holder = |(claim, token, revision)| Holder {
        claim: Claim::of_form_6(claim),
        token,
        revision,
    };
    Lock {
        holders: form.holders.into_iter().map(holder).collect(),
        waiters: form.waiters.into_iter().map(Claim::of_form_6).collect(),
    }
}
