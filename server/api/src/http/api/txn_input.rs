//! The body of `POST /api/txn`: a `Transaction` whose entries may have `key_base64` in place of `key`.
//! The shared types lack that field, because programs construct them with all their fields.

use std::fmt;
use std::marker::PhantomData;

use conclave_shared::api::txn::{Condition, Operation};
use conclave_shared::limits;
use conclave_state::Key;
use serde::de::value::MapAccessDeserializer;
use serde::de::{
    DeserializeSeed, IgnoredAny, IntoDeserializer as _, MapAccess, SeqAccess, Visitor,
};
use serde::{Deserialize, Deserializer};
use smol_str::SmolStr;

use crate::http::error::Failure;
use crate::http::request::extract;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TxnInput {
    #[serde(rename = "if", default)]
    pub(super) conditions: TxnList<Condition>,
    #[serde(default)]
    pub(super) then: TxnList<Operation>,
    #[serde(rename = "else")]
    pub(super) or_else: Option<TxnList<Operation>>,
}

impl TxnInput {
    /// Checks the numbers of conditions and operations.
    pub(super) fn check_counts(&self) -> Result<(), Failure> {
        let limit = limits::TXN_OPERATIONS;
        let operations = self.then.count + self.or_else.as_ref().map_or(0, |list| list.count);
        for (what, count) in [
            ("conditions", self.conditions.count),
            ("operations", operations),
        ] {
            if count > limit {
                let detail = format!("{count} {what} in one transaction are above the limit");
                return Err(Failure::too_large(detail, limit).with_count(count as u64));
            }
        }
        Ok(())
    }
}

/// A list whose entries beyond the limit are only counted.
pub(super) struct TxnList<T> {
    pub(super) entries: Vec<TxnEntry<T>>,
    count: usize,
}

impl<T> Default for TxnList<T> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            count: 0,
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for TxnList<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(Self::default())
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for TxnList<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while self.count < limits::TXN_OPERATIONS {
            let Some(entry) = list.next_element()? else {
                return Ok(self);
            };
            self.entries.push(entry);
            self.count += 1;
        }
        while list.next_element::<IgnoredAny>()?.is_some() {
            self.count += 1;
        }
        Ok(self)
    }
}

/// A condition or an operation.
pub(super) struct TxnEntry<T> {
    pub(super) fields: T,
    /// The field `key` holds what was sent as `key_base64`.
    pub(super) is_base64: bool,
}

impl<T> TxnEntry<T> {
    /// Checks the entry's field `key`.
    pub(super) fn key(&self, field: &str) -> Result<Key, Failure> {
        if self.is_base64 {
            extract::base64_key("key_base64", field)
        } else {
            extract::to_native_key(field)
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for TxnEntry<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(TxnEntryVisitor(PhantomData))
    }
}

struct TxnEntryVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for TxnEntryVisitor<T> {
    type Value = TxnEntry<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<TxnEntry<T>, A::Error> {
        let mut renamed = RenamedFields {
            map,
            is_base64: false,
        };
        Ok(TxnEntry {
            fields: T::deserialize(MapAccessDeserializer::new(&mut renamed))?,
            is_base64: renamed.is_base64,
        })
    }
}

/// Presents the field `key_base64` as `key`.
struct RenamedFields<A> {
    map: A,
    is_base64: bool,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for RenamedFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let Some(mut name) = self.map.next_key::<SmolStr>()? else {
            return Ok(None);
        };
        if name == "key_base64" {
            (name, self.is_base64) = ("key".into(), true);
        }
        seed.deserialize(name.as_str().into_deserializer())
            .map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}
