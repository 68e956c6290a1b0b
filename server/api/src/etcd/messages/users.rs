//! The messages that read the users and roles of an etcd. Conclave does not serve these calls.

use bytes::Bytes;

/// The values of the enum `Permission.Type`.
pub(in crate::etcd) const READ: i32 = 0;
pub(in crate::etcd) const WRITE: i32 = 1;
pub(in crate::etcd) const READ_WRITE: i32 = 2;

// Names are bytes, because etcd does not check that they are UTF-8.
requests! {
    NameRequest {
        name: Bytes = (bytes = "bytes", tag = 1),
    }
}

responses! {
    NamesResponse {
        names: Vec<Bytes> = (bytes = "bytes", repeated, tag = 2),
    }
    RoleResponse {
        grants: Vec<RoleGrant> = (message, repeated, tag = 2),
    }
    RoleGrant {
        kind: i32 = (int32, tag = 1),
        key: Bytes = (bytes = "bytes", tag = 2),
        range_end: Bytes = (bytes = "bytes", tag = 3),
    }
}
