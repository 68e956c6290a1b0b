//! The list of the commands that call a running cluster.

use clap::Subcommand;

use crate::{
    CommandResult, EXIT_CODES, counter, data_format, delete, env, erasure, folders, history, hold,
    import, keys, leases, list, lock, locks, login, members, mirror, quotas, status, watch, whoami,
};

// A doc comment here would become part of the help.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Prints a key's value.
    #[command(after_help = EXIT_CODES)]
    Get(keys::GetFlags),
    /// Stores a value, and prints its revision.
    #[command(after_help = EXIT_CODES)]
    Put(keys::PutFlags),
    /// Deletes a key, or all keys of a prefix.
    #[command(after_help = EXIT_CODES)]
    Del(delete::DelFlags),
    /// Adds to the number in a key, and prints the sum.
    #[command(after_help = counter::HELP)]
    Incr(counter::IncrFlags),
    /// Lists keys and folders.
    #[command(after_help = EXIT_CODES)]
    Ls(list::ListFlags),
    /// Lists a key's versions or a folder's revisions, the newest first.
    #[command(after_help = EXIT_CODES)]
    History(history::HistoryFlags),
    /// Takes back a key's last change.
    #[command(after_help = EXIT_CODES)]
    Undo(history::UndoFlags),
    /// Compares a folder with an earlier revision, another folder, or files.
    #[command(after_help = folders::diff::HELP)]
    Diff(folders::diff::DiffFlags),
    /// Stores a directory or a file's keys in a folder, as one revision.
    #[command(after_help = folders::apply::HELP)]
    Apply(folders::apply::ApplyFlags),
    /// Makes a folder what it was earlier, or takes back one revision.
    #[command(after_help = folders::rollback::HELP)]
    Rollback(folders::rollback::RollbackFlags),
    /// Copies a key or a folder.
    #[command(after_help = folders::copy::HELP)]
    Cp(folders::copy::CopyFlags),
    /// Renames a key or a folder.
    #[command(after_help = folders::copy::HELP)]
    Mv(folders::copy::CopyFlags),
    /// Keeps a folder as files, and runs a command after each change.
    #[command(after_help = mirror::HELP)]
    Mirror(mirror::MirrorFlags),
    /// Runs a command with a folder's keys as variables, or prints them for a shell.
    #[command(after_help = env::HELP)]
    Env(env::EnvFlags),
    /// Runs a transaction, given as the JSON of /api/txn.
    #[command(after_help = EXIT_CODES)]
    Txn(keys::TxnFlags),
    /// Prints changes, or runs a command after them.
    #[command(after_help = watch::HELP)]
    Watch(watch::WatchFlags),
    /// Runs a command while a lock is held.
    #[command(after_help = lock::HELP)]
    Lock(lock::LockFlags),
    /// Lists the locks that are held.
    #[command(after_help = EXIT_CODES)]
    Locks(locks::LocksFlags),
    /// Breaks a lock, or ends the grant of one of its holders.
    #[command(after_help = EXIT_CODES)]
    Unlock(locks::UnlockFlags),
    /// Keeps a key while a command runs.
    #[command(after_help = hold::HELP)]
    Hold(hold::HoldFlags),
    /// Lists the leases, shows one, or revokes one.
    #[command(after_help = EXIT_CODES)]
    Leases(leases::LeasesFlags),
    /// Stores the keys of an export of Conclave, etcd or Consul.
    #[command(after_help = import::HELP)]
    Import(import::ImportFlags),
    /// Shows the space that a prefix takes, its largest folders, and its quotas.
    #[command(after_help = quotas::USAGE_HELP)]
    Usage(quotas::UsageFlags),
    /// Sets or removes the limit on the space of a prefix.
    #[command(after_help = quotas::QUOTA_HELP)]
    Quota(quotas::QuotaFlags),
    /// Erases the earlier versions of all keys, for good.
    #[command(after_help = erasure::HELP)]
    EraseHistory(erasure::EraseFlags),
    /// Shows the cluster's health and its members.
    #[command(after_help = status::HELP)]
    Status(status::StatusFlags),
    /// Lists or changes the members.
    #[command(after_help = EXIT_CODES)]
    Members(members::MembersFlags),
    /// Prints the cluster's data format.
    #[command(after_help = data_format::HELP)]
    Format(data_format::DataFormatFlags),
    /// Exits with 0 if a node is ready, else with 1.
    Ready(members::ReadyFlags),
    /// Gets a token from an identity provider, for a person or a machine.
    #[command(after_help = login::HELP)]
    Login(login::LoginFlags),
    /// Deletes the token that login has stored for --addr.
    #[command(after_help = login::LOGOUT_HELP)]
    Logout(login::LogoutFlags),
    /// Prints the name, the present permissions and the expiry of your token.
    #[command(after_help = whoami::HELP)]
    Whoami(whoami::WhoamiFlags),
}

impl ClusterCommand {
    pub async fn run(self) -> CommandResult {
        match self {
            Self::Get(flags) => keys::get(flags).await,
            Self::Put(flags) => keys::put(flags).await,
            Self::Del(flags) => delete::run(flags).await,
            Self::Incr(flags) => counter::run(flags).await,
            Self::Ls(flags) => list::run(flags).await,
            Self::History(flags) => history::history(flags).await,
            Self::Undo(flags) => history::undo(flags).await,
            Self::Diff(flags) => folders::diff::run(flags).await,
            Self::Apply(flags) => folders::apply::run(flags).await,
            Self::Rollback(flags) => folders::rollback::run(flags).await,
            Self::Cp(flags) => folders::copy::run(flags, false).await,
            Self::Mv(flags) => folders::copy::run(flags, true).await,
            Self::Mirror(flags) => mirror::run(flags).await,
            Self::Env(flags) => env::run(flags).await,
            Self::Txn(flags) => keys::txn(flags).await,
            Self::Watch(flags) => watch::run(flags).await,
            Self::Lock(flags) => lock::run(flags).await,
            Self::Locks(flags) => locks::list(flags).await,
            Self::Unlock(flags) => locks::unlock(flags).await,
            Self::Hold(flags) => hold::run(flags).await,
            Self::Leases(flags) => leases::run(flags).await,
            Self::Import(flags) => import::run(flags).await,
            Self::Usage(flags) => quotas::usage(flags).await,
            Self::Quota(flags) => quotas::quota(flags).await,
            Self::EraseHistory(flags) => erasure::run(flags).await,
            Self::Status(flags) => status::status(flags).await,
            Self::Members(flags) => members::members(flags).await,
            Self::Format(flags) => data_format::run(flags).await,
            Self::Ready(flags) => members::ready(flags).await,
            Self::Login(flags) => Box::pin(login::login(flags)).await,
            Self::Logout(flags) => login::logout(&flags),
            Self::Whoami(flags) => whoami::run(flags).await,
        }
    }
}
