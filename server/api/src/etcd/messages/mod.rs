//! The messages of the etcd API, with the protocol's field numbers.
//!
//! A `oneof` is declared as separate fields, which has the same encoding in protobuf and in JSON.

/// Declares messages that a client sends.
macro_rules! requests {
    ($($name:ident { $($field:ident: $type:ty = $prost:tt,)* })*) => {$(
        #[derive(prost::Message, serde::Deserialize)]
        #[serde(default)]
        pub(in crate::etcd) struct $name {$(
            #[prost $prost]
            #[serde(deserialize_with = "super::json_form::FromJson::from_json")]
            pub(in crate::etcd) $field: $type,
        )*}
    )*};
}

/// Declares messages that the node sends.
macro_rules! responses {
    ($($name:ident { $($(#[$more:meta])* $field:ident: $type:ty = $prost:tt,)* })*) => {$(
        #[derive(PartialEq, prost::Message, serde::Serialize)]
        pub(in crate::etcd) struct $name {$(
            #[prost $prost]
            #[serde(skip_serializing_if = "super::json_form::is_default")]
            $(#[$more])*
            pub(in crate::etcd) $field: $type,
        )*}
    )*};
}

pub(super) mod cluster;
pub(super) mod json_form;
pub(super) mod keys;
pub(super) mod leases;
pub(super) mod locks;
pub(super) mod users;
pub(super) mod watch;
