//! Messages of the service `Lease`.

use bytes::Bytes;

use super::cluster::ResponseHeader;

requests! {
    LeaseGrantRequest {
        ttl: i64 = (int64, tag = 1),
        id: i64 = (int64, tag = 2),
    }
    // For revoking, renewing and showing. Only the last has `keys`.
    LeaseRequest {
        id: i64 = (int64, tag = 1),
        keys: bool = (bool, tag = 2),
    }
}

responses! {
    // For granting, renewing and showing. Only the last has the last two fields.
    LeaseResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        #[serde(rename = "ID")]
        id: i64 = (int64, tag = 2),
        #[serde(rename = "TTL")]
        ttl: i64 = (int64, tag = 3),
        #[serde(rename = "grantedTTL")]
        granted_ttl: i64 = (int64, tag = 4),
        keys: Vec<Bytes> = (bytes = "bytes", repeated, tag = 5),
    }
    LeaseLeasesResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        leases: Vec<LeaseStatus> = (message, repeated, tag = 2),
    }
    LeaseStatus {
        #[serde(rename = "ID")]
        id: i64 = (int64, tag = 1),
    }
}
