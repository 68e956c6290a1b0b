//! Reads whether etcd has authentication, and what its users may do. A failure is only a warning,
//! because the backup is complete without the users.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use conclave_base::util::text::escape_controls;
use prost::Message;
use tonic::{Code, Status};

use super::CONCURRENT_READS;
use super::channel::is_authentication_off;
use super::members::SourceMembers;
use super::tokens::{self, EtcdUser};
use crate::etcd::messages::cluster::{
    AuthStatusResponse, AuthenticateRequest, EmptyRequest, EmptyResponse,
};
use crate::etcd::messages::users::{NameRequest, NamesResponse, RoleResponse};

/// This role allows everything, even if it was never created.
const ROOT_ROLE: &[u8] = b"root";
const AFTER_RESTORE: &str = "Start the restored nodes with -secret FILE";

/// Returns what the operator must do to keep the data protected; `None` without authentication.
pub(super) async fn warning(members: &mut SourceMembers<'_>) -> Option<String> {
    match has_authentication(members).await {
        Ok(true) => {}
        Ok(false) => return None,
        Err(status) => {
            return Some(format!(
                "warning: cannot check whether etcd has authentication: {}. {AFTER_RESTORE}",
                escape_controls(status.message())
            ));
        }
    }
    let next_step = match token_commands(members).await {
        Ok(commands) => format!(
            "# Run these commands. Each token is the new password of its user.\n\
             # Remove the client certificates of the programs, or start the nodes with -etcd-client-ca.\n\
             umask 077\n\
             set -o noclobber\n\
             conclave secret create secret\n\
             conclave secret certificate secret > conclave-ca.pem\n\
             {commands}"
        ),
        Err(status) => format!(
            "The users cannot be read: {}. Log in with the role root to get a command for each \
             user, or see `conclave token --help`",
            escape_controls(status.message())
        ),
    };
    Some(format!(
        "warning: etcd has authentication, but a backup has no users or passwords. \
         {AFTER_RESTORE}.\n{next_step}"
    ))
}

async fn has_authentication(members: &mut SourceMembers<'_>) -> Result<bool, Status> {
    match members.call("Auth/AuthStatus", EmptyRequest {}).await {
        Ok(AuthStatusResponse { enabled, .. }) => return Ok(enabled),
        Err(status) if status.code() == Code::PermissionDenied => return Ok(true),
        Err(status) if status.code() != Code::Unimplemented => return Err(status),
        Err(_) => {}
    }
    // etcd 3.4 lacks that call. Its refusal of an empty login has the answer.
    let nobody = AuthenticateRequest::default();
    match members
        .call::<EmptyResponse>("Auth/Authenticate", nobody)
        .await
    {
        Err(status) if is_authentication_off(&status) => Ok(false),
        Err(status) if status.code() != Code::InvalidArgument => Err(status),
        Ok(_) | Err(_) => Ok(true),
    }
}

async fn token_commands(members: &mut SourceMembers<'_>) -> Result<String, Status> {
    let listed: NamesResponse = members.call("Auth/UserList", EmptyRequest {}).await?;
    let roles_by_user: BTreeMap<_, NamesResponse> =
        read_each(members, "Auth/UserGet", listed.names.into_iter().collect()).await?;

    let mut in_use = BTreeSet::from_iter(roles_by_user.values().flat_map(|it| it.names.clone()));
    in_use.remove(ROOT_ROLE);
    let roles: BTreeMap<_, RoleResponse> = read_each(members, "Auth/RoleGet", in_use).await?;

    let mut users = Vec::new();
    for (name, NamesResponse { names }) in &roles_by_user {
        let own_roles = names.iter().filter_map(|role| roles.get(role));
        users.push(EtcdUser {
            name,
            has_root_role: names.iter().any(|role| role == ROOT_ROLE),
            grants: own_roles.flat_map(|role| &role.grants).collect(),
        });
    }
    Ok(tokens::commands(&users).join("\n"))
}

async fn read_each<T: Message + Default>(
    members: &mut SourceMembers<'_>,
    method: &str,
    names: BTreeSet<Bytes>,
) -> Result<BTreeMap<Bytes, T>, Status> {
    let requests = Vec::from_iter(names.iter().cloned().map(|name| NameRequest { name }));
    let mut responses = Vec::new();
    for requests in requests.chunks(CONCURRENT_READS) {
        responses.extend(members.call_all(method, requests).await?);
    }
    Ok(names.into_iter().zip(responses).collect())
}
