//! `conclave reset`: the one explicit way back into a cluster. It sets a stopped node's Raft files
//! aside, clears the mark of a copy, or deletes a `left-N` folder.

mod line;

use std::io;
use std::path::Path;

use conclave_api::multi;
use conclave_base::util::shell::{flag, quoted_path};
use conclave_base::util::text::escape_controls;
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_core::storage::{
    DataDirectory, DeletionError, DirectoryError, FormerMember, LowerBound, MultiFolder,
    ResetRecord, delete_command, directory_of_left, has_node_files, refuse_root, reset_command,
};
use conclave_security::security::SECRET_FILE;

use super::state_report::directory_error;

pub(super) use line::Reset;

pub(super) async fn run(options: &Reset, say: fn(&str)) -> Result<Report, ToolError> {
    let unlocked = look_at(&options.data_dir)?;
    let lines = if let Some(folder) = &options.delete {
        let deleted = unlocked.delete_left(folder).map_err(deletion_error)?;
        vec![format!("deleted `{}`", deleted.display())]
    } else {
        let directory = lock(&options.data_dir)?;
        let former = FormerMember::of(&directory)
            .await
            .map_err(directory_error)?;
        if options.keep_data {
            vec![clear_mark(directory.path(), former)?]
        } else {
            reset(options, &directory, &former, say)?
        }
    };
    let lines: Vec<_> = lines.iter().map(|it| escape_controls(it)).collect();
    Ok(Report::new(lines.join("\n")))
}

/// Refuses all but a data directory that this version knows, before any file is created.
fn look_at(path: &Path) -> Result<DataDirectory, ToolError> {
    let directory = DataDirectory::look_at(path).map_err(directory_error)?;
    let shown = path.display();
    if let Some(around) = directory_of_left(path) {
        let text = format!(
            "`{shown}` has the old files of the data directory `{}`: give that to --data-dir",
            around.display()
        );
        return Err(ToolError::new(Status::Data, text));
    }
    match directory.identity(None) {
        Ok(Some(_)) => Ok(directory),
        Ok(None) | Err(DirectoryError::IdentityDamaged { .. }) if has_node_files(path) => {
            Ok(directory)
        }
        Ok(None) | Err(DirectoryError::IdentityDamaged { .. }) => {
            let text = format!("`{shown}` is not a data directory: no node has used it");
            Err(ToolError::new(Status::Data, text))
        }
        Err(error) => Err(directory_error(error)),
    }
}

/// Locks the directory, and ends an interrupted move as a start does.
fn lock(path: &Path) -> Result<DataDirectory, ToolError> {
    refuse_root(path).map_err(|error| ToolError::new(Status::Denied, error.to_string()))?;
    let directory = DataDirectory::open(path).map_err(|error| match error {
        DirectoryError::Locked(_) => ToolError::new(
            Status::Busy,
            format!("`{}` is in use: stop the node first", path.display()),
        ),
        other => directory_error(other),
    })?;
    if let Err(error) = directory.undo_move() {
        // A reset replaces a damaged marker. The files of that move stay in their folder.
        let kinds = [io::ErrorKind::InvalidData, io::ErrorKind::UnexpectedEof];
        if !kinds.contains(&error.kind()) {
            return Err(ToolError::writing(path, &error));
        }
    }
    Ok(directory)
}

fn clear_mark(path: &Path, former: FormerMember) -> Result<String, ToolError> {
    let shown = path.display();
    if !former.has_raft_files {
        let text = format!("`{shown}` has no Raft files to keep: leave out --keep-data");
        return Err(ToolError::new(Status::Data, text));
    }
    let Some(marked) = former.copy_mark else {
        return Ok(format!(
            "`{shown}` is not marked as a copy: nothing was changed"
        ));
    };
    let cleared = LowerBound {
        original_at: None,
        ..marked
    };
    let written = cleared.write(path);
    written.map_err(|error| ToolError::writing(path, &error))?;
    Ok(format!(
        "`{shown}` is no longer marked as a copy, and its data is unchanged. First stop and \
         disable the original for good, then start this node as before"
    ))
}

/// Returns the record of the reset. A copy must not get the name of a member that may be healthy,
/// because a node that joins can replace a silent member of its name.
fn new_record(options: &Reset, former: &FormerMember) -> Result<ResetRecord, ToolError> {
    let name = options.id.clone().or_else(|| former.name.clone());
    if !former.is_copy || options.original_gone {
        // A second reset keeps the confirmation, which covers no other name.
        let earlier = ResetRecord::read(&options.data_dir).ok().flatten();
        let is_confirmed = options.original_gone || earlier.is_some_and(|it| it.original_gone);
        let is_renamed = former.name.is_some() && name != former.name;
        return Ok(ResetRecord {
            original_gone: is_confirmed && !is_renamed,
            ..ResetRecord::named(name)
        });
    }
    let taken_names = former.taken_names.clone();
    let problem = match &name {
        Some(name) if taken_names.contains(name) => {
            format!("it could replace the member `{name}`. Add --id with a new name, or")
        }
        Some(_) if former.name.is_some() => {
            return Ok(ResetRecord {
                taken_names,
                ..ResetRecord::named(name)
            });
        }
        _ => "its name is lost, so no name is known to be new. Use a new directory, or add".into(),
    };
    let text = format!(
        "`{}` is a copy of another node's data directory: {problem} --original-gone once \
         you have stopped and disabled the original for good",
        options.data_dir.display()
    );
    Err(ToolError::new(Status::Data, text))
}

fn reset(
    options: &Reset,
    directory: &DataDirectory,
    former: &FormerMember,
    say: fn(&str),
) -> Result<Vec<String>, ToolError> {
    let path = directory.path();
    let record = new_record(options, former)?;
    let has_multi = path.join(multi::FOLDER).exists();
    let multi = if has_multi && options.without_multi {
        MultiFolder::SetAside
    } else {
        MultiFolder::Keep
    };
    let left = if former.has_raft_files || multi == MultiFolder::SetAside {
        directory.reset(&record, multi).map(Some)
    } else {
        directory.mark_reset(&record).map(|()| None)
    };
    let left = left.map_err(|error| ToolError::writing(path, &error))?;

    let mut lines = vec![match &left {
        Some(left) if former.has_raft_files => format!(
            "reset `{}`: its Raft files are now in `{}`",
            path.display(),
            left.display()
        ),
        _ => format!("reset `{}`: it had no Raft files", path.display()),
    }];
    if path.join(SECRET_FILE).exists() {
        lines.push("  the secret is kept".to_owned());
    }
    match (&left, multi) {
        (Some(left), MultiFolder::SetAside) => lines.push(format!(
            "  the folder `multi` is now in `{}`: its changes will not reach the cluster",
            left.display()
        )),
        _ if has_multi => lines.push(format!(
            "  the folder `multi` is kept: its multi-master changes will reach the cluster. If they \
             would undo a deliberate restore, first run:   {} --without-multi",
            reset_command(path)
        )),
        _ => {}
    }
    lines.extend(name_caution(options, former));
    lines.push(next_step(&record));
    if let Some(left) = &left {
        let command = delete_command(left);
        lines.push(format!("when the old files are not needed:   {command}"));
        if former.was_sole_voter && (!former.is_copy || options.original_gone) {
            say(&format!(
                "warning: this node was the only voter, so its data may exist nowhere else. To run \
                 that cluster again:   conclave recover --data-dir {} --out NEW_DIR",
                quoted_path(left)
            ));
        }
    }
    Ok(lines)
}

/// Returns what must hold before the node starts under its old name. Only a start marks a clone as a
/// copy, so the files do not show whether the member runs elsewhere.
fn name_caution(options: &Reset, former: &FormerMember) -> Option<String> {
    if options.original_gone {
        return Some("  first stop and disable the original for good".to_owned());
    }
    let name = former.name.as_ref()?;
    let is_renamed = options.id.as_ref().is_some_and(|new| new != name);
    // `new_record` has checked the name of a copy.
    if is_renamed || former.is_copy {
        return None;
    }
    Some(format!(
        "  the node can replace the member named `{name}`. If that member runs on another machine, as \
         after a clone or a move, first run:   {} --id NEW-NAME",
        reset_command(&options.data_dir)
    ))
}

fn next_step(record: &ResetRecord) -> String {
    let name = record.name.as_ref();
    let name = name.map_or_else(String::new, |it| format!("{}, and ", flag("-id", it)));
    format!(
        "next: start the node with {name}-join, -cluster or -discover. It only joins a cluster, and \
         never founds one"
    )
}

fn deletion_error(error: DeletionError) -> ToolError {
    let status = match error {
        DeletionError::Directory(error) => return directory_error(error),
        DeletionError::NotLeft { .. } => Status::Usage,
        DeletionError::Needed(_) => Status::Busy,
        DeletionError::Io { ref source, .. } if source.kind() == io::ErrorKind::NotFound => {
            Status::NoInput
        }
        DeletionError::Io { .. } => Status::Disk,
    };
    ToolError::new(status, error.to_string())
}
