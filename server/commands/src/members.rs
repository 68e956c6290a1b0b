//! `conclave members` and `ready`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::duration_flag;
use conclave_client::{Conclave, ErrorKind};
use conclave_shared::api::cluster::{MemberPlan, MemberState, TransferResult};
use conclave_shared::{ClusterStatus, MemberStatus, Role};
use serde::Deserialize;
use serde_json::json;

use super::connection::ClusterFlags;
use super::terminal::{Table, print_line};
use super::{CommandResult, NO};
use crate::tool::{Status, ToolError};

/// Pause between two probes of `ready --wait`.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn print_members(view: &ClusterStatus) -> Result<(), ToolError> {
    let applied = |member: &MemberStatus| Some(member.status.as_ref()?.applied_index);
    let newest = view.members.iter().filter_map(applied).max().unwrap_or(0);
    let row = |member: &MemberStatus| {
        let mut statuses = view.members.iter().filter_map(|it| it.status.as_ref());
        let has_diverged = statuses.any(|it| it.diverged.contains(&member.address.id));
        let state = match member.state {
            MemberState::Ok | MemberState::Behind if has_diverged => "diverged",
            MemberState::Ok => "ok",
            MemberState::Behind => "behind",
            MemberState::Unreachable => "unreachable",
            MemberState::Dead => "dead",
        };
        let role = match member.role {
            None | Some(Role::Learner) if member.read_replica => "read-replica",
            role => role.map_or("-", Role::as_str),
        };
        [
            member.address.node.clone(),
            role.to_owned(),
            state.to_owned(),
            applied(member).map_or("-".to_owned(), |index| (newest - index).to_string()),
            member.address.http.clone(),
            member.address.raft.clone(),
        ]
    };
    Table::new(["NAME", "ROLE", "STATE", "LAG", "HTTP", "RAFT"]).print(view.members.iter().map(row))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum MemberVerb {
    /// Add an empty node that waits to be joined; needs --http and --raft.
    Add,
    /// Remove a member.
    Remove,
    /// Make a learner a voter.
    Promote,
    /// Make a voter the leader.
    Lead,
}

#[derive(Debug, Args)]
pub struct MembersFlags {
    /// The change to make [default: list the members].
    #[arg(requires = "name")]
    action: Option<MemberVerb>,
    /// The member's name.
    name: Option<String>,
    /// HTTP address of the node to add.
    #[arg(long, value_name = "HOST:PORT", required_if_eq("action", "add"))]
    http: Option<String>,
    /// Raft address of the node to add.
    #[arg(long, value_name = "HOST:PORT", required_if_eq("action", "add"))]
    raft: Option<String>,
    /// For remove and promote: only say what would happen.
    #[arg(long, requires = "action")]
    dry_run: bool,
    /// For remove: accept that no majority is healthy afterwards.
    #[arg(long, requires = "action")]
    force: bool,
    /// Print the API's JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Deserialize)]
struct AddedMember {
    id: u64,
}

fn change(cluster: &Conclave, flags: &MembersFlags) -> conclave_client::Request {
    let name = flags.name.as_deref().unwrap_or_default();
    let escaped = percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC);
    let member = format!("/api/cluster/members/{escaped}");
    let post = |path, body: serde_json::Value| {
        let request = cluster.request("POST", path).body(body.to_string());
        request.header("content-type", "application/json")
    };
    let mut request = match flags.action {
        None => cluster.request("GET", "/api/cluster"),
        Some(MemberVerb::Add) => post(
            "/api/cluster/members",
            json!({"name": name, "http": flags.http, "raft": flags.raft}),
        ),
        Some(MemberVerb::Remove) => cluster.request("DELETE", &member),
        Some(MemberVerb::Promote) => cluster.request("POST", &format!("{member}/promote")),
        Some(MemberVerb::Lead) => post("/api/cluster/transfer", json!({"to": name})),
    };
    // The node refuses a parameter that the change does not take.
    for (name, is_on) in [("dry_run", flags.dry_run), ("force", flags.force)] {
        if is_on {
            request = request.query(name, true);
        }
    }
    request
}

pub(crate) async fn members(flags: MembersFlags) -> CommandResult {
    let response = change(&flags.connection.open()?, &flags).send().await?;
    let (text, is_allowed) = match flags.action {
        None if !flags.json => return print_members(&response.json()?).map(|()| 0),
        None => (String::new(), true),
        Some(MemberVerb::Add) => (response.json::<AddedMember>()?.id.to_string(), true),
        Some(MemberVerb::Lead) => (response.json::<TransferResult>()?.leader, true),
        Some(MemberVerb::Remove | MemberVerb::Promote) => {
            let plan: MemberPlan = response.json()?;
            (plan.text, plan.done || plan.allowed)
        }
    };
    match flags.json {
        true => print_line(&String::from_utf8_lossy(response.body()))?,
        false => print_line(&escape_controls(&text))?,
    }
    Ok(if is_allowed { 0 } else { NO })
}

#[derive(Debug, Args)]
pub struct ReadyFlags {
    /// Keep asking for this time.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = duration_flag)]
    wait: Duration,
    /// Ask /livez instead of /readyz.
    #[arg(long)]
    live: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn ready(flags: ReadyFlags) -> CommandResult {
    let (node, began) = (flags.connection.builder()?.direct().build()?, clock::now());
    let path = match (flags.live, flags.connection.level) {
        (true, _) => "/livez",
        (false, conclave_client::ReadLevel::Stale) => "/readyz?level=stale",
        (false, _) => "/readyz",
    };
    loop {
        match node.request("GET", path).send().await {
            Ok(_) => return Ok(0),
            Err(error) if error.kind() != ErrorKind::Unavailable => return Err(error.into()),
            Err(error) if clock::since(began) >= flags.wait => {
                return Err(ToolError::new(Status::No, format!("not ready: {error}")));
            }
            Err(_) => tokio::time::sleep(PROBE_INTERVAL).await,
        }
    }
}
