//! The route table: one row per method and path.
//!
//! Everything that depends on the routes is derived from it: the router, `Allow`, reserved path
//! segments, metrics classes, CORS, permissions, the list at `/` and `/openapi.json`.

use std::sync::LazyLock;

use conclave_core::metrics::Route::{
    Cluster, Dashboard, Events, Keys, Leases, Locks, Other, Probes, Requests, Txn,
};
use conclave_shared::ErrorScope::{
    Backup, Counter, History, Key, Lease, Listing, Lock, Members, Multi, Quota, Read, Snapshot,
    Stream, Transaction, Write,
};
use conclave_shared::api::{
    cluster, compat, events, folders, history, keys, lease, listing, lock, metrics, multi, quotas,
    requests, timeline, txn,
};
use serde_json::Value;

use super::access_routes::{login_routes, token_routes};
use super::compat::routes::{compatibility_routes, yzma_routes};
use super::routing::{
    Media, Needs, RouteRow, Router, delete, get, json, options, parameters as p, post, put,
};
use super::{api, dashboard, health, index, render};

const TEXT: Media = Media::Other(render::PLAIN);
const FILE: Media = Media::Other(render::BINARY);
const ANY: Media = Media::Other("*/*");

pub(crate) static ROUTER: LazyLock<Router> = LazyLock::new(|| {
    let groups = [
        key_routes(),
        request_routes(),
        folder_routes(),
        quota_routes(),
        lease_routes(),
        lock_routes(),
        multi_master_routes(),
        cluster_routes(),
        token_routes(),
        login_routes(),
        node_routes(),
        compatibility_routes(),
        yzma_routes(),
    ];
    // Browsers, crawlers and clients of other stores request these paths, so the consens API must
    // not treat them as keys.
    let also_reserved = [
        ("favicon.ico", Dashboard),
        ("robots.txt", Dashboard),
        ("healthz", Probes),
        ("v1", Other),
    ];
    Router::new(groups.into_iter().flatten().collect(), &also_reserved)
});

fn key_routes() -> Vec<RouteRow> {
    vec![
        reading_a_key(get("/api/keys/{*key}", api::keys::read).about(
            Keys,
            Needs::Read,
            "Read a key",
        ))
        .returns(200, Media::Stored),
        reading_a_key(get("/api/keys", api::keys::read).about(Keys, Needs::Read, "List keys"))
            .takes(&[p::KEY, p::PREFIX, p::START, p::KEY_LIST])
            .returns(200, Media::lines::<keys::Envelope>())
            .returns(200, ANY)
            .errors(&[Listing]),
        writing_a_key(put("/api/keys/{*key}", api::keys::put).about(
            Keys,
            Needs::Write,
            "Write a key",
        )),
        writing_a_key(post("/api/keys/{*key}", api::keys::put).about(
            Keys,
            Needs::Write,
            "Write a key, as PUT does; with ?add=N, add to a counter",
        ))
        .takes(&[p::ADD])
        .returns(200, json::<keys::CounterResult>())
        .returns(201, json::<keys::CounterResult>())
        .errors(&[Counter]),
        delete("/api/keys/{*key}", api::keys::delete)
            .about(Keys, Needs::Write, "Delete a key or a prefix")
            .or_by_query()
            .takes(&[
                p::WRITE,
                p::TAGS,
                p::CAS,
                p::PREV,
                p::KEY_DELETE,
                p::DRY_RUN,
            ])
            .returns(200, json::<keys::KeyDeleted>())
            .returns(200, json::<keys::PrefixDeleted>())
            .errors(&[Write, Key]),
        post("/api/txn", api::txn::transact)
            .about(Txn, Needs::Varying, "Run a transaction")
            .takes(&[p::WRITE, p::DRY_RUN])
            .body(json::<txn::Transaction>())
            .returns(200, json::<txn::TransactionResult>())
            .errors(&[Write, Transaction, Lease]),
        get("/api/events", api::events::events)
            .about(Events, Needs::Varying, "Stream changes")
            .takes(&[p::EVENTS, p::RESUME])
            .returns(200, Media::events::<events::EventData>())
            .errors(&[Read, Stream]),
        get("/api/history", api::changes::changes)
            .about(Events, Needs::Varying, "List earlier changes, newest first")
            .takes(&[p::READ, p::HISTORY, p::LIMIT])
            .returns(200, json::<history::ChangePage>())
            .errors(&[Read]),
        post("/api/history/erase", api::erase::erase)
            .about(
                Events,
                Needs::Admin,
                "Erase the history of all keys and locks",
            )
            .takes(&[p::WRITE])
            .returns(200, json::<history::HistoryErased>())
            .errors(&[Write]),
    ]
}

fn request_routes() -> Vec<RouteRow> {
    vec![
        get("/api/requests/{id}", api::requests::look_up)
            .about(Requests, Needs::Status, "Look up the outcome of a write")
            .takes(&[p::REQUEST_OWNER])
            .returns(200, json::<requests::RequestOutcome>())
            .errors(&[Read]),
        delete("/api/requests/{id}", api::requests::settle)
            .about(
                Requests,
                Needs::Write,
                "Withdraw a write unless it was applied",
            )
            .takes(&[p::ROUTING, p::REQUEST_OWNER])
            .returns(200, json::<requests::RequestOutcome>())
            .errors(&[Write]),
    ]
}

fn folder_routes() -> Vec<RouteRow> {
    vec![
        get("/api/diff", api::folders::diff)
            .about(Keys, Needs::Read, "Compare a prefix at two revisions")
            .takes(&[p::READ, p::PREFIX, p::DIFF, p::LIMIT])
            .returns(200, json::<folders::DiffPage>())
            .errors(&[Read, History]),
        post("/api/rollback", api::folders::roll_back)
            .about(Txn, Needs::Write, "Roll back a prefix, or one revision")
            .takes(&[p::WRITE, p::DRY_RUN])
            .body(json::<folders::RollbackRequest>())
            .returns(200, json::<folders::RollbackResult>())
            .errors(&[Write, Transaction, History]),
        get("/api/usage", api::folders::usage)
            .about(Keys, Needs::Read, "Show the space that a prefix takes")
            .takes(&[p::READ, p::PREFIX, p::LIMIT])
            .returns(200, json::<folders::Usage>())
            .errors(&[Read]),
    ]
}

fn quota_routes() -> Vec<RouteRow> {
    vec![
        get("/api/quotas", api::quotas::list)
            .about(Keys, Needs::Read, "List the quotas that concern a prefix")
            .takes(&[p::READ, p::PREFIX])
            .returns(200, json::<quotas::QuotaList>())
            .errors(&[Read]),
        put("/api/quotas/{*prefix}", api::quotas::set)
            .about(Keys, Needs::Admin, "Set the quota of a prefix")
            .or_by_query()
            .takes(&[p::WRITE])
            .body(json::<quotas::SetQuota>())
            .returns(200, json::<quotas::QuotaChanged>())
            .errors(&[Write, Quota]),
        delete("/api/quotas/{*prefix}", api::quotas::remove)
            .about(Keys, Needs::Admin, "Remove the quota of a prefix")
            .or_by_query()
            .takes(&[p::WRITE])
            .returns(200, json::<quotas::QuotaChanged>())
            .errors(&[Write, Quota]),
    ]
}

fn lease_routes() -> Vec<RouteRow> {
    vec![
        get("/api/leases", api::leases::list)
            .about(Leases, Needs::Varying, "List leases")
            .takes(&[p::READ, p::LEASE_START, p::LIMIT])
            .returns(200, json::<lease::LeaseList>())
            .errors(&[Read]),
        post("/api/leases", api::leases::grant)
            .about(Leases, Needs::Write, "Grant a lease")
            .takes(&[p::WRITE])
            .body(json::<lease::GrantLease>())
            .returns(201, json::<lease::LeaseGrant>())
            .errors(&[Write, Lease]),
        get("/api/leases/{id}", api::leases::show)
            .about(Leases, Needs::Varying, "Show a lease and its keys")
            .takes(&[p::READ])
            .returns(200, json::<lease::LeaseInfo>())
            .errors(&[Read, Lease]),
        delete("/api/leases/{id}", api::leases::revoke)
            .about(Leases, Needs::Write, "Revoke a lease and delete its keys")
            .takes(&[p::WRITE, p::KEY_COUNT])
            .returns(200, json::<lease::LeaseRevoked>())
            .errors(&[Write, Lease]),
        post("/api/leases/{id}/renew", api::leases::renew)
            .about(Leases, Needs::Write, "Renew a lease")
            .returns(200, json::<lease::LeaseGrant>())
            .errors(&[Write, Lease]),
    ]
}

fn lock_routes() -> Vec<RouteRow> {
    vec![
        reading_a_lock(get("/api/locks", api::locks::read).about(
            Locks,
            Needs::Varying,
            "List held locks",
        ))
        .takes(&[p::LOCK_NAME, p::PREFIX, p::START])
        .returns(200, json::<lock::LockList>()),
        reading_a_lock(get("/api/locks/{name}", api::locks::read).about(
            Locks,
            Needs::Varying,
            "Hold a lock while connected; with ?show=true, show it",
        )),
        post("/api/locks/{name}", api::locks::acquire)
            .about(Locks, Needs::Lock, "Take a lock")
            .or_by_query()
            .takes(&[p::WRITE])
            .body(Media::optional_json::<lock::AcquireLock>())
            .returns(200, json::<lock::LockGrant>())
            .errors(&[Write, Lock]),
        delete("/api/locks/{name}", api::locks::release)
            .about(Locks, Needs::Lock, "Release or break a lock")
            .or_by_query()
            .takes(&[p::WRITE, p::LOCK_RELEASE])
            .returns(200, json::<lock::LockReleased>())
            .errors(&[Write, Lock]),
        post("/api/locks/{name}/renew", api::locks::renew)
            .about(Locks, Needs::Lock, "Renew a lock")
            .takes(&[p::WRITE])
            .body(json::<lock::RenewLock>())
            .returns(200, json::<lock::LockGrant>())
            .errors(&[Write, Lock]),
    ]
}

fn multi_master_routes() -> Vec<RouteRow> {
    vec![
        get("/api/multi", api::multi::status)
            .about(
                Other,
                Needs::Status,
                "Show the state of the multi-master keys",
            )
            .cors()
            .returns(200, json::<multi::MultiStatus>()),
        get("/api/multi/keys", api::multi::read)
            .about(Other, Needs::Read, "List multi-master keys")
            .takes(&[p::KEY, p::FORMAT, p::PREFIX, p::LIMIT, p::MULTI_LIST])
            .returns(200, json::<Vec<multi::MultiKey>>())
            .returns(200, json::<multi::MultiKey>())
            .returns(200, ANY)
            .errors(&[Multi]),
        get("/api/multi/keys/{*key}", api::multi::read)
            .about(Other, Needs::Read, "Read a multi-master key")
            .takes(&[p::FORMAT])
            .returns(200, json::<multi::MultiKey>())
            .returns(200, Media::Stored)
            .errors(&[Multi]),
        put("/api/multi/keys/{*key}", api::multi::put)
            .about(Other, Needs::Write, "Write a multi-master key")
            .or_by_query()
            .takes(&[p::CONTEXT])
            .body(Media::Stored)
            .returns(200, json::<multi::MultiWritten>())
            .returns(201, json::<multi::MultiWritten>())
            .errors(&[Multi]),
        delete("/api/multi/keys/{*key}", api::multi::delete)
            .about(Other, Needs::Write, "Delete a multi-master key")
            .or_by_query()
            .takes(&[p::CONTEXT])
            .returns(200, json::<multi::MultiDeleted>())
            .errors(&[Multi]),
        get("/api/multi/snapshot", api::backup::download_multi)
            .about(
                Other,
                Needs::ReadAll,
                "Download a backup of the multi-master keys",
            )
            .returns(200, FILE)
            .errors(&[Multi]),
    ]
}

fn cluster_routes() -> Vec<RouteRow> {
    vec![
        get("/api/status", api::cluster::status)
            .about(Cluster, Needs::Status, "Show this node's status")
            .cors()
            .returns(200, json::<cluster::NodeStatus>()),
        get("/api/cluster", api::cluster::cluster)
            .about(Cluster, Needs::Status, "Show all members")
            .cors()
            .returns(200, json::<cluster::ClusterStatus>()),
        get("/api/cluster/changes", api::cluster::changes)
            .about(
                Cluster,
                Needs::Status,
                "List outages, restarts and leader changes",
            )
            .returns(200, json::<timeline::ClusterTimeline>()),
        get("/api/cluster/here", api::cluster::here)
            .about(
                Cluster,
                Needs::Status,
                "Show this node's addresses, even during startup",
            )
            .returns(200, json::<cluster::NodeInfo>()),
        post("/api/cluster/members", api::cluster::add_member)
            .about(Cluster, Needs::Admin, "Add a member")
            .takes(&[p::REPLACE])
            .body(json::<cluster::NewMember>())
            .returns(201, json::<cluster::JoinResult>())
            .errors(&[Members]),
        delete("/api/cluster/members/{name}", api::cluster::remove)
            .about(Cluster, Needs::Admin, "Remove a member")
            .takes(&[p::DRY_RUN, p::FORCE, p::MEMBER_ID])
            .returns(200, json::<cluster::MemberPlan>())
            .errors(&[Members]),
        post("/api/cluster/members/{name}/promote", api::cluster::promote)
            .about(Cluster, Needs::Admin, "Make a learner a voter")
            .takes(&[p::DRY_RUN, p::MEMBER_ID])
            .returns(200, json::<cluster::MemberPlan>())
            .errors(&[Members]),
        post("/api/cluster/transfer", api::cluster::transfer)
            .about(Cluster, Needs::Admin, "Transfer leadership")
            .takes(&[p::FROM_LEADER])
            .body(Media::optional_json::<cluster::TransferRequest>())
            .returns(200, json::<cluster::TransferResult>())
            .errors(&[Members]),
        get("/api/cluster/snapshot", api::backup::download)
            .about(Cluster, Needs::ReadAll, "Download a backup")
            .takes(&[p::BACKUP])
            .returns(200, FILE)
            .errors(&[Read, Backup, Multi]),
        post("/api/cluster/snapshot", api::cluster::snapshot)
            .about(Cluster, Needs::Admin, "Take a snapshot on this node")
            .returns(200, json::<cluster::SnapshotResult>())
            .errors(&[Snapshot]),
    ]
}

fn node_routes() -> Vec<RouteRow> {
    vec![
        get("/livez", health::livez)
            .about(Probes, Needs::Nothing, "Liveness probe")
            .cors()
            .takes(&[p::VERBOSE])
            .returns(200, TEXT),
        options("/livez", health::livez)
            .about(Probes, Needs::Nothing, "Liveness probe without a body")
            .returns(204, Media::Empty),
        get("/readyz", health::readyz)
            .about(Probes, Needs::Nothing, "Readiness probe")
            .cors()
            .takes(&[p::VERBOSE, p::READY])
            .returns(200, TEXT)
            .returns(503, TEXT),
        options("/readyz", health::readyz)
            .about(Probes, Needs::Nothing, "Readiness probe without a body")
            .takes(&[p::READY])
            .returns(204, Media::Empty)
            .returns(503, TEXT),
        get("/metrics", health::metrics)
            .about(Probes, Needs::Status, "Metrics for Prometheus")
            .returns(200, Media::Other("application/openmetrics-text"))
            .returns(200, TEXT),
        get("/api/metrics/series", api::series::series)
            .about(Probes, Needs::Status, "Recent metrics for charts")
            .cors()
            .takes(&[p::SERIES])
            .returns(200, json::<metrics::MetricsSeries>()),
        get("/openapi.json", index::openapi)
            .about(Other, Needs::Status, "OpenAPI document")
            .returns(200, json::<Value>()),
        get("/", index::index)
            .about(Dashboard, Needs::Nothing, "List all routes")
            .returns(200, TEXT)
            .returns(307, Media::Empty),
        options("/", health::livez)
            .about(
                Dashboard,
                Needs::Nothing,
                "Liveness probe, as HAProxy sends it by default",
            )
            .returns(204, Media::Empty),
        get("/ui", dashboard::serve)
            .about(Dashboard, Needs::Nothing, "Redirect to the dashboard")
            .returns(308, Media::Empty),
        get("/ui/", dashboard::serve)
            .about(Dashboard, Needs::Nothing, "Dashboard")
            .returns(200, Media::Other("text/html"))
            .returns(304, Media::Empty),
        get("/ui/{*path}", dashboard::serve)
            .about(
                Dashboard,
                Needs::Nothing,
                "Pages and files of the dashboard",
            )
            .returns(200, ANY)
            .returns(304, Media::Empty),
    ]
}

fn reading_a_key(row: RouteRow) -> RouteRow {
    row.cors()
        .takes(&[
            p::READ,
            p::TAGS,
            p::FORMAT,
            p::KEY_READ,
            p::LIMIT,
            p::RESUME,
        ])
        .returns(200, json::<keys::Envelope>())
        .returns(200, json::<keys::KeyHistory>())
        .returns(200, json::<listing::KeyPage>())
        .returns(200, Media::events::<compat::TansuEventData<Value>>())
        .returns(304, Media::Empty)
        .errors(&[Read, Key, History, Stream])
}

fn writing_a_key(row: RouteRow) -> RouteRow {
    row.or_by_query()
        .takes(&[p::WRITE, p::TAGS, p::CAS, p::TTL, p::PREV, p::KEY_PUT])
        .body(Media::Stored)
        .returns(200, json::<keys::WriteResult>())
        .returns(201, json::<keys::WriteResult>())
        .errors(&[Write, Key, History, Lease])
}

fn reading_a_lock(row: RouteRow) -> RouteRow {
    row.takes(&[p::READ, p::LOCK_HOLD])
        .returns(200, json::<lock::LockInfo>())
        .returns(200, Media::events::<lock::HoldEventData>())
        .errors(&[Read, Write, Stream])
}
