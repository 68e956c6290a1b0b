//! `conclave status`, `members` and `ready`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use conclave_client::{Conclave, ErrorKind};
use conclave_shared::api::access::SecurityMode;
use conclave_shared::api::cluster::{MemberPlan, MemberState, TransferResult};
use conclave_shared::verdict::{HealthVerdict, Tone, is_cut_off};
use conclave_shared::{ClusterStatus, MemberStatus, NodeStatus};
use futures::StreamExt as _;
use serde::Deserialize;
use serde_json::json;

use super::connection::ClusterFlags;
use super::terminal::{Table, print_line};
use super::{CommandResult, NO};
use crate::cli::tool::{Status, ToolError};
use crate::clock;
use crate::config::values::duration;
use crate::util::text::escape_controls;
use crate::util::units::rough_duration;

/// Pause between two probes of `ready --wait`.
const PROBE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(in crate::cli) struct StatusFlags {
    /// Print the JSON of /api/cluster.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// Exits with 1 if the cluster takes no writes, or its replicas differ.
pub(super) async fn status(mut flags: StatusFlags) -> CommandResult {
    let _copies = flags.connection.credentials.copy_pipes()?;
    let cluster = flags.connection.open()?;
    let (own, response) = loop {
        let before = cluster.addresses().swap_remove(0);
        let own: NodeStatus = cluster.request("GET", "/api/status").send().await?.json()?;
        let response = cluster.request("GET", "/api/cluster").send().await?;
        // Both responses must be of one node.
        if cluster.addresses()[0] == before {
            break (own, response);
        }
    };
    let mut others = Vec::new();
    if is_cut_off(&own) {
        others = statuses(&flags.connection, &cluster.addresses()[1..]).await;
    }
    let view: ClusterStatus = response.json()?;
    let verdict = HealthVerdict::of(&own, &view, &others.iter().collect::<Vec<_>>());
    if flags.json {
        print_line(&String::from_utf8_lossy(response.body()))?;
    } else {
        let sentences = [verdict.headline, verdict.works, verdict.advice].join(" ");
        print_line(&escape_controls(sentences.trim_end()))?;
        print_members(&view)?;
        print_backups(&view)?;
        print_security(&view)?;
    }
    Ok(
        if verdict.tone == Tone::Danger || verdict.kind == "electing" {
            NO
        } else {
            0
        },
    )
}

/// Returns the statuses of those nodes that respond.
async fn statuses(connection: &ClusterFlags, addresses: &[String]) -> Vec<NodeStatus> {
    let status = async |address: &String| {
        let builder = connection.credentials.builder(address).ok()?;
        let node = builder
            .direct()
            .timeout(Duration::from_secs(1))
            .build()
            .ok()?;
        node.request("GET", "/api/status")
            .send()
            .await
            .ok()?
            .json()
            .ok()
    };
    futures::stream::iter(addresses)
        .filter_map(status)
        .collect()
        .await
}

fn print_members(view: &ClusterStatus) -> Result<(), ToolError> {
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
        [
            member.address.node.clone(),
            member.role.map_or("-", |role| role.as_str()).to_owned(),
            state.to_owned(),
            applied(member).map_or("-".to_owned(), |index| (newest - index).to_string()),
            member.address.http.clone(),
            member.address.raft.clone(),
        ]
    };
    Table::new(["NAME", "ROLE", "STATE", "LAG", "HTTP", "RAFT"]).print(view.members.iter().map(row))
}

/// Prints the members' progress while the cluster is being secured, or gets a new secret.
fn print_security(view: &ClusterStatus) -> Result<(), ToolError> {
    let statuses = || view.members.iter().filter_map(|it| it.status.as_ref());
    if statuses().any(|it| it.secret_ids.len() > 1) {
        for status in statuses() {
            let Some(signing) = &status.secret_id else {
                continue;
            };
            let mut ids = vec![format!("{signing} (signs)")];
            ids.extend(status.secret_ids.iter().skip(1).cloned());
            let line = format!("Secrets of {}: {}.", status.node, ids.join(", "));
            print_line(&escape_controls(&line))?;
        }
    }
    if statuses().any(|it| it.security == Some(SecurityMode::Securing)) {
        let open = statuses().filter(|it| it.security != Some(SecurityMode::Secured));
        let names: Vec<_> = open.map(|it| escape_controls(&it.node)).collect();
        let verb = if names.len() == 1 { "admits" } else { "admit" };
        let names = names.join(", ");
        print_line(&format!(
            "Not secured yet: {names} still {verb} everybody (-securing)."
        ))?;
    }
    Ok(())
}

/// Prints the newest scheduled backup and each member's problem, if any member makes backups.
fn print_backups(view: &ClusterStatus) -> Result<(), ToolError> {
    let statuses = view.members.iter().filter_map(|it| it.status.as_ref());
    let backups: Vec<_> = statuses
        .filter_map(|it| Some((&it.node, it.backup.as_ref()?)))
        .collect();
    let ages = backups
        .iter()
        .filter_map(|(node, it)| Some((it.age_ms?, node)));
    print_line(&escape_controls(&match ages.min() {
        Some((age, node)) => format!("Last backup: {} ago, by {node}.", rough_duration(age)),
        None if backups.is_empty() => return Ok(()),
        None => "Last backup: none was made or found yet.".to_owned(),
    }))?;
    for (node, backup) in backups {
        print_line(&escape_controls(&match &backup.error {
            Some(error) => format!("The backups of {node} are failing: {error}."),
            None if backup.overdue => format!("The backup of {node} is overdue."),
            None => continue,
        }))?;
    }
    Ok(())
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
pub(in crate::cli) struct MembersFlags {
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

pub(super) async fn members(flags: MembersFlags) -> CommandResult {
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
pub(in crate::cli) struct ReadyFlags {
    /// Keep asking for this time.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = duration)]
    wait: Duration,
    /// Ask /livez instead of /readyz.
    #[arg(long)]
    live: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn ready(flags: ReadyFlags) -> CommandResult {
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
            Err(_) => tokio::time::sleep(PROBE_PAUSE).await,
        }
    }
}
