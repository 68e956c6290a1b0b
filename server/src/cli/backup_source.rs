//! Reads the two parts of a backup from a running node, a stopped node's directory or etcd, and
//! verifies them while they are copied.

use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use conclave_api::backup_file::{BOTH_PARTS, SNAPSHOT_ONLY};
use conclave_api::multi::state_file::MultiTotals;
use conclave_api::multi::{MultiState, state_file};
use conclave_base::runtime::clock;
use conclave_client::{Conclave, Response};
use conclave_commands::tool::{Status, ToolError};
use conclave_commands::work_folder::{UNFINISHED, WorkFolder};
use conclave_core::storage::{DataDirectory, FullState, StateSummary};
use conclave_shared::api::cluster::DiskState;
use conclave_shared::api::multi::MultiStatus;
use conclave_shared::{NodeStatus, ReadLevel};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::backup::BackupFlags;
use super::damaged_directory::{self, DamageFlags};
use super::from_etcd::EtcdSource;
use super::left_source;
use super::output::{BackupOutput, Tee};
use super::state_report::directory_error;

/// Where a backup is taken from.
#[derive(Debug)]
pub(super) enum BackupOrigin<'a> {
    Node(&'a str),
    Etcd(&'a str),
    Directory(&'a PathBuf),
}

/// Timeout for the response headers. It is long because the node first measures its whole state.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between progress messages.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The source of a backup.
pub(super) enum BackupReader<'a> {
    Running(RunningSource<'a>),
    Stopped(DataDirectory, DamageFlags, fn(&str)),
    Etcd(EtcdSource),
}

pub(super) struct RunningSource<'a> {
    options: &'a BackupFlags,
    client: Conclave,
    say: fn(&str),
}

/// A replicated state that is ready to be copied.
pub(super) enum SnapshotPart<'a> {
    Download(Box<Download<'a>>),
    Loaded(Box<FullState>),
}

/// Multi-master keys that are ready to be copied.
pub(super) enum MultiPart<'a> {
    Download(Box<Download<'a>>),
    Loaded(MultiState),
}

impl<'a> BackupReader<'a> {
    pub(super) async fn open(options: &'a BackupFlags, say: fn(&str)) -> Result<Self, ToolError> {
        Ok(match options.source() {
            BackupOrigin::Node(node) => {
                let client = client_of(options, node)?;
                let client = Box::pin(leader_instead(options, &client, say))
                    .await
                    .unwrap_or(client);
                Self::Running(RunningSource {
                    options,
                    client,
                    say,
                })
            }
            BackupOrigin::Etcd(endpoints) => {
                let cacert = options.credentials.cacert.as_deref();
                Self::Etcd(EtcdSource::new(
                    endpoints,
                    &options.etcd_login,
                    cacert,
                    say,
                )?)
            }
            BackupOrigin::Directory(path) => {
                let directory = DataDirectory::open_stopped(path).map_err(directory_error)?;
                damaged_directory::refuse_reset(&directory)?;
                Self::Stopped(directory, options.damage, say)
            }
        })
    }

    /// Opens the replicated state. Temporary files go into the folder `beside`, if there is one.
    pub(super) async fn snapshot(
        &self,
        beside: Option<&Path>,
    ) -> Result<SnapshotPart<'_>, ToolError> {
        match self {
            Self::Running(source) => {
                let path = format!("/api/cluster/snapshot?level={}", source.options.level);
                let download = source.download(&path, SNAPSHOT_ONLY).await?;
                Ok(SnapshotPart::Download(Box::new(download)))
            }
            Self::Stopped(directory, damage, say) => {
                let work = scratch(directory, beside)?;
                let (mut node, _) = damaged_directory::read(directory, &work).await?;
                damage.check(&node, *say)?;
                node.state.is_secured = left_source::is_secured(directory.path());
                Ok(SnapshotPart::Loaded(Box::new(node.state)))
            }
            Self::Etcd(source) => Ok(SnapshotPart::Loaded(Box::new(source.read().await?))),
        }
    }

    /// Opens the multi-master keys; `None` if there are none.
    pub(super) async fn multi(
        &self,
        beside: Option<&Path>,
    ) -> Result<Option<MultiPart<'_>>, ToolError> {
        match self {
            Self::Running(source) => {
                let answer = source.client.request("GET", "/api/multi").send().await;
                let status = answer.and_then(|it| it.json::<MultiStatus>());
                if status.is_ok_and(|it| it.state == "open" && it.keys == 0) {
                    return Ok(None);
                }
                let download = source.download("/api/multi/snapshot", "*/*").await?;
                Ok(Some(MultiPart::Download(Box::new(download))))
            }
            Self::Stopped(directory, _, say) => {
                let work = scratch(directory, beside)?;
                let state = left_source::copy_multi(directory.path(), work.path(), *say);
                let state = state.map_err(|error| ToolError::reading(directory.path(), &error))?;
                Ok((state.keys() > 0).then_some(MultiPart::Loaded(state)))
            }
            Self::Etcd(_) => Ok(None),
        }
    }
}

/// Returns a folder for copies of the logs, because opening a log may change it.
fn scratch(directory: &DataDirectory, beside: Option<&Path>) -> Result<WorkFolder, ToolError> {
    match beside {
        Some(folder) => WorkFolder::create(folder, UNFINISHED)
            .map_err(|error| ToolError::writing(folder, &error)),
        None => WorkFolder::anywhere(directory.path()),
    }
}

/// Returns the error of a failed write of data that is already in memory.
fn unwritten(out: &BackupOutput, error: &io::Error) -> ToolError {
    out.blame(error, ToolError::new(Status::Data, error.to_string()))
}

impl SnapshotPart<'_> {
    pub(super) fn copy_to(self, out: &mut BackupOutput) -> Result<StateSummary, ToolError> {
        match self {
            Self::Download(mut download) => {
                let copied = StateSummary::of_snapshot(Tee(&mut download, &mut *out));
                copied.map_err(|error| out.blame(&error, download.failure(&error)))
            }
            Self::Loaded(whole) => {
                let written = whole.write(&mut *out);
                written.map_err(|error| unwritten(out, &error))?;
                Ok(whole.figures())
            }
        }
    }
}

impl MultiPart<'_> {
    /// Copies the keys, as the beginning of a backup.
    pub(super) fn copy_to(self, out: &mut BackupOutput) -> Result<MultiTotals, ToolError> {
        let begun = out.write_all(BOTH_PARTS);
        begun.map_err(|error| unwritten(out, &error))?;
        match self {
            Self::Download(mut download) => {
                let name = Path::new("/api/multi/snapshot");
                let copied = state_file::verify(&mut Tee(&mut download, &mut *out), name)
                    .and_then(|totals| state_file::check_end(&mut download, name).map(|()| totals));
                copied.map_err(|error| out.blame(&error, download.failure(&error)))
            }
            Self::Loaded(state) => {
                let totals = MultiTotals {
                    keys: state.keys() as u64,
                    footprint: state.footprint(),
                };
                let written = state_file::records(state).try_for_each(|it| out.write_all(&it?));
                written.map_err(|error| unwritten(out, &error))?;
                Ok(totals)
            }
        }
    }
}

fn unavailable(reason: &str) -> ToolError {
    ToolError::new(Status::Unavailable, format!("cannot back up: {reason}"))
}

fn client_of(options: &BackupFlags, addresses: &str) -> Result<Conclave, ToolError> {
    let builder = options.credentials.builder(addresses)?;
    Ok(builder.direct().timeout(RESPONSE_TIMEOUT).build()?)
}

async fn status_of(client: &Conclave) -> Option<NodeStatus> {
    let request = client.request("GET", "/api/status").timeout(STATUS_TIMEOUT);
    request.send().await.ok()?.json().ok()
}

/// Returns a client of the leader if the node is a follower whose disk is full or hangs. Such a node
/// cannot catch up, with either kind of keys.
async fn leader_instead(options: &BackupFlags, node: &Conclave, say: fn(&str)) -> Option<Conclave> {
    let login = &options.credentials;
    // A second client reads the credentials again, which a pipe does not allow.
    let has_pipe = [&login.token, &login.secret, &login.cacert]
        .into_iter()
        .flatten()
        .any(|path| !path.is_file());
    if options.level == ReadLevel::Stale || has_pipe {
        return None;
    }
    let status = status_of(node).await?;
    let lacks_room = status.disk.is_some_and(|disk| disk.state != DiskState::Ok);
    if !lacks_room && status.disk_stalled_ms.is_none() {
        return None;
    }
    let name = status.leader.filter(|name| *name != status.node)?;
    let leader = status.members.into_iter().find(|it| it.node == name)?;
    let leader = client_of(options, &leader.http).ok()?;
    // Behind a tunnel, the leader's address may lead to a node of another cluster.
    if status_of(&leader).await?.cluster_id != status.cluster_id {
        return None;
    }
    say(&format!(
        "the disk of `{}` is full or stalled: asking the leader, `{name}`",
        status.node
    ));
    Some(leader)
}

impl RunningSource<'_> {
    async fn download(&self, path: &str, accept: &str) -> Result<Download<'_>, ToolError> {
        let request = self.client.request("GET", path).header("accept", accept);
        let answer = request.download().send().await;
        let answer = answer.map_err(|error| {
            let advice = match error.code() {
                Some("not_caught_up" | "no_leader") => "; --level stale saves what the node has",
                _ => "",
            };
            unavailable(&format!("{}{advice}", ToolError::from(error)))
        })?;
        Ok(Download {
            source: self,
            answer,
            piece: Bytes::new(),
            bytes: 0,
            reported_at: clock::now(),
            has_failed: false,
        })
    }
}

/// A response body as a blocking reader that reports its progress.
pub(super) struct Download<'a> {
    source: &'a RunningSource<'a>,
    answer: Response,
    piece: Bytes,
    bytes: u64,
    reported_at: Instant,
    has_failed: bool,
}

impl Download<'_> {
    fn progress(&self) -> String {
        match self.answer.header("content-length") {
            Some(length) => format!("{} of {length} bytes", self.bytes),
            None => format!("{} bytes", self.bytes),
        }
    }

    fn failure(&self, error: &io::Error) -> ToolError {
        match self.has_failed {
            true => {
                let reason = format!(
                    "the connection ended after {}: {error}; see the node's log",
                    self.progress()
                );
                unavailable(&reason)
            }
            false => ToolError::new(Status::Data, format!("the download is damaged: {error}")),
        }
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let next = block_in_place(|| Handle::current().block_on(self.answer.chunk()));
            self.has_failed = next.is_err();
            let Some(piece) = next.map_err(io::Error::other)? else {
                return Ok(0);
            };
            self.bytes += piece.len() as u64;
            self.piece = piece;
            if clock::since(self.reported_at) > PROGRESS_INTERVAL {
                self.reported_at = clock::now();
                (self.source.say)(&self.progress());
            }
        }
        (&mut self.piece).reader().read(buffer)
    }
}
