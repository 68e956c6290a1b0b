//! `conclave whoami`: the caller's own access, as a node judges it now.

use clap::Args;
use conclave_base::util::text::escape_controls;
use conclave_shared::api::tokens::OwnAccess;

use super::CommandResult;
use super::connection::ClusterFlags;
use super::terminal::print_line;
use super::token_list::{expiry_text, kind_text, permissions_text};

pub(crate) const HELP: &str = "\
Any token may ask. The kind is recorded, offline, login, root for the secret, or open for a caller
without a token on a node that needs none.

Exit codes: 0 done, 64 invalid command line, 66 no such file, 69 no node, 77 the token is refused,
78 invalid -c file.";

#[derive(Debug, Args)]
pub struct WhoamiFlags {
    /// Print the API's JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(crate) async fn run(flags: WhoamiFlags) -> CommandResult {
    let request = flags.connection.open()?.request("GET", "/api/whoami");
    let response = request.send().await?;
    let own: OwnAccess = response.json()?;
    if flags.json {
        return print_line(&String::from_utf8_lossy(response.body())).map(|()| 0);
    }
    print_line(&format!(
        "name: {}\nkind: {}\npermissions: {}\nexpires: {}",
        escape_controls(own.name.as_deref().unwrap_or("-")),
        kind_text(own.kind),
        permissions_text(&own.allow),
        expiry_text(own.expires_ms)
    ))?;
    Ok(0)
}
