//! The directory that the check of `mirror` or `apply` gets. It is a copy, so a check may change it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use conclave_base::platform::{self, files};
use conclave_client::Conclave;

use super::MirrorFiles;
use super::file_names::{describe_unusable, split_usable};
use crate::check::{Check, CheckFailure};
use crate::connection::ClusterFlags;
use crate::say;
use crate::work_folder::WorkFolder;

const PREFIX: &str = "conclave-check-";

/// Files that only this user can read. They are deleted on drop.
pub(crate) struct CandidateFiles {
    path: PathBuf,
    names: BTreeSet<Vec<u8>>,
    _parent: WorkFolder,
}

impl CandidateFiles {
    /// Writes the keys that `mirror` would make files of, in a new directory below `parent`.
    pub(crate) fn write(parent: &Path, keys: &MirrorFiles, mode: u32) -> io::Result<Self> {
        let parent = WorkFolder::create(parent, PREFIX)?;
        let path = parent.path().join("files");
        files::create_folder(&path, files::PRIVATE_FOLDER_MODE)?;
        let mut names = BTreeSet::new();
        let (usable, mut unusable) = split_usable(keys);
        for (name, value) in usable {
            let file = path.join(platform::os_string(&name));
            match write_file(&file, &value, mode) {
                Err(error) if files::is_name_refused(&error) => {
                    unusable.push(describe_unusable(&name, &error.to_string()));
                }
                Err(error) => return Err(error),
                Ok(()) => {
                    names.insert(name);
                }
            }
        }
        for key in unusable {
            say(&format!("skipped {key}"));
        }
        Ok(Self {
            path,
            names,
            _parent: parent,
        })
    }

    /// Returns true if the key of this name has become a file.
    pub(crate) fn has(&self, name: &[u8]) -> bool {
        self.names.contains(name)
    }

    /// Runs the check, which can reach the cluster as this process does.
    pub(crate) async fn check(
        &self,
        check: &Check,
        connection: &ClusterFlags,
        cluster: &Conclave,
        revision: Option<u64>,
    ) -> Result<(), CheckFailure> {
        let mut command = check.command(Some(&self.path))?;
        connection.pass_to(&mut command, cluster).await;
        command.envs(revision.map(|it| ("CONCLAVE_REVISION", it.to_string())));
        check.run(command).await
    }
}

fn write_file(path: &Path, value: &[u8], mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    files::create(path, mode)?.write_all(value)
}
