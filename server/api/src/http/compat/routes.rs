//! The rows of the route table for the APIs of other projects.

use std::collections::BTreeMap;

use conclave_core::metrics::Route::{Cluster, Consens, Other, Raftdb};
use conclave_shared::ErrorScope::{Compat, Key, Members, Multi, Read, Write};
use conclave_shared::api::{cluster, compat};
use serde_json::Value;

use super::{consens, raftdb, tansu, yzma};
use crate::http::render;
use crate::http::routing::{Media, Needs, RouteRow, delete, get, json, parameters as p, post, put};

const PAIRS: Media = json::<BTreeMap<String, String>>();

pub(in crate::http) fn compatibility_routes() -> Vec<RouteRow> {
    vec![
        get("/key/{*key}", raftdb::read)
            .about(Raftdb, Needs::Read, "raftdb, keyval: read a key")
            .or_by_query()
            .takes(&[p::READ, p::TAGS])
            .returns(200, PAIRS)
            .returns(304, Media::Empty)
            .returns(404, PAIRS)
            .errors(&[Read, Key, Compat]),
        post("/key", raftdb::write)
            .about(Raftdb, Needs::Write, "raftdb, keyval: write keys")
            .takes(&[p::WRITE, p::TTL])
            .body(PAIRS)
            .returns(200, json::<compat::RaftdbWritten>())
            .errors(&[Write]),
        delete("/key/{*key}", raftdb::delete)
            .about(Raftdb, Needs::Write, "raftdb, keyval: delete a key")
            .or_by_query()
            .takes(&[p::WRITE, p::TAGS, p::CAS])
            .returns(200, json::<compat::RaftdbWritten>())
            .returns(404, PAIRS)
            .errors(&[Write, Key]),
        post("/join", raftdb::join)
            .about(Cluster, Needs::Admin, "raftdb, keyval: add a member")
            .takes(&[p::REPLACE])
            .body(json::<compat::RaftdbJoin>())
            .returns(200, json::<cluster::JoinResult>())
            .errors(&[Members]),
        get("/api/info", tansu::info)
            .about(Cluster, Needs::Status, "Tansu: show this node")
            .returns(200, json::<compat::TansuInfo<'_>>()),
        get("/{*key}", consens::read)
            .about(Consens, Needs::Read, "consens: read a key")
            .takes(&[p::READ, p::TAGS])
            .returns(200, Media::Stored)
            .returns(304, Media::Empty)
            .errors(&[Read, Key]),
        put("/{*key}", consens::write)
            .about(Consens, Needs::Write, "consens: write a key")
            .takes(&[p::WRITE, p::TAGS, p::CAS, p::TTL])
            .body(Media::Stored)
            .returns(201, Media::Other(render::PLAIN))
            .errors(&[Write, Key]),
    ]
}

pub(in crate::http) fn yzma_routes() -> Vec<RouteRow> {
    vec![
        get("/keys/{*key}", yzma::read)
            .about(Other, Needs::Read, "YzmaDB: read a multi-master key")
            .or_by_query()
            .returns(200, json::<compat::YzmaResponse<Value>>())
            .errors(&[Multi, Compat])
            .error_body(json::<compat::YzmaResponse<()>>()),
        post("/keys/{*key}", yzma::write)
            .about(Other, Needs::Write, "YzmaDB: write a multi-master key")
            .or_by_query()
            .takes(&[p::CONTEXT])
            .body(json::<Value>())
            .returns(200, json::<compat::YzmaResponse<String>>())
            .errors(&[Multi])
            .error_body(json::<compat::YzmaResponse<()>>()),
        delete("/keys/{*key}", yzma::delete)
            .about(Other, Needs::Write, "YzmaDB: delete a multi-master key")
            .or_by_query()
            .takes(&[p::CONTEXT])
            .returns(200, json::<compat::YzmaResponse<String>>())
            .errors(&[Multi])
            .error_body(json::<compat::YzmaResponse<()>>()),
        post("/cluster/join", yzma::join)
            .about(
                Cluster,
                Needs::Admin,
                "YzmaDB: move this node to another cluster",
            )
            .body(json::<compat::YzmaJoin>())
            .returns(200, json::<compat::YzmaResponse<cluster::JoinResult>>())
            .errors(&[Members])
            .error_body(json::<compat::YzmaResponse<()>>()),
        post("/cluster/leave", yzma::leave)
            .about(Cluster, Needs::Admin, "YzmaDB: leave the cluster")
            .returns(200, json::<compat::YzmaResponse<cluster::MemberPlan>>())
            .errors(&[Members])
            .error_body(json::<compat::YzmaResponse<()>>()),
    ]
}
