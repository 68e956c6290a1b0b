//! The encoded forms of openraft's types, as they are stored and sent.
//!
//! openraft is built without its `serde` feature, so its types reach a file or a peer only through
//! these forms. A new openraft therefore cannot change the bytes. The encoding is positional:
//! variants may only be appended, and any other change needs a new format and protocol number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conclave_state::Command;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Entry, LogId, Member, Membership, NodeId, Payload, SnapshotMeta, Vote};

/// A type of openraft that has an encoded form.
pub trait Encodable: Sized {
    type Form: Serialize + DeserializeOwned;

    fn to_form(&self) -> Self::Form;

    /// Returns `None` if the form is not a valid value.
    fn from_form(form: Self::Form) -> Option<Self>;
}

/// Serializes a value in its encoded form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded<T>(pub T);

impl<T: Encodable> Serialize for Encoded<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: Encodable> Deserialize<'de> for Encoded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

/// For `#[serde(with = "encoded")]`.
///
/// # Errors
///
/// The serializer fails.
pub fn serialize<T: Encodable, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_form().serialize(serializer)
}

/// For `#[serde(with = "encoded")]`.
///
/// # Errors
///
/// The input is not the encoded form of `T`.
pub fn deserialize<'de, T: Encodable, D: Deserializer<'de>>(input: D) -> Result<T, D::Error> {
    let form = T::Form::deserialize(input)?;
    T::from_form(form).ok_or_else(|| D::Error::custom("invalid vote or membership"))
}

impl<T: Encodable> Encodable for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> Option<Self> {
        form.map_or(Some(None), |form| T::from_form(form).map(Some))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LogIdForm {
    term: u64,
    index: u64,
}

impl Encodable for LogId {
    type Form = LogIdForm;

    fn to_form(&self) -> LogIdForm {
        LogIdForm {
            term: self.leader_id.term,
            index: self.index(),
        }
    }

    fn from_form(form: LogIdForm) -> Option<Self> {
        Some(Self::new_term_index(form.term, form.index))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct VoteForm {
    term: u64,
    /// Always present.
    voted_for: Option<NodeId>,
    committed: bool,
}

impl Encodable for Vote {
    type Form = VoteForm;

    fn to_form(&self) -> VoteForm {
        VoteForm {
            term: self.leader_id.term,
            voted_for: Some(self.leader_id.voted_for),
            committed: self.committed,
        }
    }

    fn from_form(form: VoteForm) -> Option<Self> {
        Some(Self {
            committed: form.committed,
            ..Self::new(form.term, form.voted_for?)
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct MembersForm {
    /// One set of voters, or two during a change.
    voters: Vec<BTreeSet<NodeId>>,
    members: BTreeMap<NodeId, Member>,
}

impl Encodable for openraft::Membership<NodeId, Member> {
    type Form = MembersForm;

    fn to_form(&self) -> MembersForm {
        let members = self.nodes().map(|(id, member)| (*id, member.clone()));
        MembersForm {
            voters: self.get_joint_config().clone(),
            members: members.collect(),
        }
    }

    fn from_form(form: MembersForm) -> Option<Self> {
        Self::new(form.voters, form.members).ok()
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum PayloadForm {
    Blank,
    Command(Arc<Command>),
    Members(MembersForm),
}

impl Encodable for Payload {
    type Form = PayloadForm;

    fn to_form(&self) -> PayloadForm {
        match self {
            Self::Blank => PayloadForm::Blank,
            Self::Normal(command) => PayloadForm::Command(command.clone()),
            Self::Membership(members) => PayloadForm::Members(members.to_form()),
        }
    }

    fn from_form(form: PayloadForm) -> Option<Self> {
        Some(match form {
            PayloadForm::Blank => Self::Blank,
            PayloadForm::Command(command) => Self::Normal(command),
            PayloadForm::Members(members) => Self::Membership(Encodable::from_form(members)?),
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct EntryForm {
    id: LogIdForm,
    payload: PayloadForm,
}

impl Encodable for Entry {
    type Form = EntryForm;

    fn to_form(&self) -> EntryForm {
        EntryForm {
            id: self.log_id.to_form(),
            payload: self.payload.to_form(),
        }
    }

    fn from_form(form: EntryForm) -> Option<Self> {
        Some(Self {
            log_id: LogId::from_form(form.id)?,
            payload: Payload::from_form(form.payload)?,
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotMetaForm {
    last_entry: Option<LogIdForm>,
    members_entry: Option<LogIdForm>,
    members: MembersForm,
    /// Always empty.
    name: String,
}

impl Encodable for SnapshotMeta {
    type Form = SnapshotMetaForm;

    fn to_form(&self) -> SnapshotMetaForm {
        SnapshotMetaForm {
            last_entry: self.last_log_id.to_form(),
            members_entry: self.last_membership.log_id().to_form(),
            members: self.last_membership.membership().to_form(),
            name: String::new(),
        }
    }

    fn from_form(form: SnapshotMetaForm) -> Option<Self> {
        Some(Self {
            last_log_id: Option::from_form(form.last_entry)?,
            last_membership: Membership::new(
                Option::from_form(form.members_entry)?,
                Encodable::from_form(form.members)?,
            ),
        })
    }
}
