//! The header of all responses, and messages of the services `Cluster`, `Maintenance` and `Auth`.

use bytes::Bytes;
use serde::Serializer;

/// The values of the enum `AlarmType`.
pub(in crate::etcd) const NOSPACE: i32 = 1;
pub(in crate::etcd) const CORRUPT: i32 = 2;

requests! {
    EmptyRequest {}
    AlarmRequest {
        action: i32 = (int32, tag = 1),
    }
    MoveLeaderRequest {
        target_id: i64 = (int64, tag = 1),
    }
    HealthCheckRequest {
        service: String = (string, tag = 1),
    }
    AuthenticateRequest {
        name: String = (string, tag = 1),
        password: String = (string, tag = 2),
    }
}

responses! {
    ResponseHeader {
        cluster_id: u64 = (uint64, tag = 1),
        member_id: u64 = (uint64, tag = 2),
        revision: u64 = (uint64, tag = 3),
        raft_term: u64 = (uint64, tag = 4),
    }
    EmptyResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
    }
    MemberListResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        members: Vec<EtcdMember> = (message, repeated, tag = 2),
    }
    EtcdMember {
        #[serde(rename = "ID")]
        id: u64 = (uint64, tag = 1),
        name: String = (string, tag = 2),
        #[serde(rename = "peerURLs")]
        peer_urls: Vec<String> = (string, repeated, tag = 3),
        #[serde(rename = "clientURLs")]
        client_urls: Vec<String> = (string, repeated, tag = 4),
        #[serde(rename = "isLearner")]
        is_learner: bool = (bool, tag = 5),
    }
    StatusResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        version: String = (string, tag = 2),
        #[serde(rename = "dbSize")]
        db_size: u64 = (uint64, tag = 3),
        leader: u64 = (uint64, tag = 4),
        #[serde(rename = "raftIndex")]
        raft_index: u64 = (uint64, tag = 5),
        #[serde(rename = "raftTerm")]
        raft_term: u64 = (uint64, tag = 6),
        #[serde(rename = "raftAppliedIndex")]
        raft_applied_index: u64 = (uint64, tag = 7),
        errors: Vec<String> = (string, repeated, tag = 8),
        #[serde(rename = "dbSizeInUse")]
        db_size_in_use: u64 = (uint64, tag = 9),
        #[serde(rename = "isLearner")]
        is_learner: bool = (bool, tag = 10),
        #[serde(rename = "storageVersion")]
        storage_version: String = (string, tag = 11),
        #[serde(rename = "dbSizeQuota")]
        db_size_quota: u64 = (uint64, tag = 12),
        #[serde(rename = "downgradeInfo")]
        downgrade_info: Option<DowngradeInfo> = (message, optional, tag = 13),
    }
    DowngradeInfo {
        enabled: bool = (bool, tag = 1),
    }
    SnapshotResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        remaining_bytes: u64 = (uint64, tag = 2),
        blob: Bytes = (bytes = "bytes", tag = 3),
        version: String = (string, tag = 4),
    }
    AlarmResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        alarms: Vec<AlarmMember> = (message, repeated, tag = 2),
    }
    AlarmMember {
        #[serde(rename = "memberID")]
        member_id: u64 = (uint64, tag = 1),
        #[serde(serialize_with = "alarm_name")]
        alarm: i32 = (int32, tag = 2),
    }
    HealthCheckResponse {
        status: i32 = (int32, tag = 1),
    }
    AuthStatusResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        enabled: bool = (bool, tag = 2),
        #[serde(rename = "authRevision")]
        auth_revision: u64 = (uint64, tag = 3),
    }
    AuthenticateResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        token: String = (string, tag = 2),
    }
}

fn alarm_name<S: Serializer>(alarm: &i32, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(if *alarm == CORRUPT {
        "CORRUPT"
    } else {
        "NOSPACE"
    })
}
