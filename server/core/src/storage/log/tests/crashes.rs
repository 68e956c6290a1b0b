//! After a kill or a power cut at any step, the log opens with all that was acknowledged.

use conclave_test_support::rounds;

use super::disk::{DiskCall, IS_NEARLY_FULL, ModelDisk, calls_of, drop_syncs_of};
use super::*;
use crate::storage::cut_marker;
use crate::storage::log::files::{SECTOR_BYTES, name_of, start_of};
use crate::storage::log::torn_end::{is_torn, used_length};

/// Power cuts that are tried after each call to the file system.
const CUTS_PER_CALL: usize = 3;
/// On average, a process is killed during one in this many calls.
const CALLS_PER_KILL: usize = 20;
/// On average, a process stops after one in this many groups.
const GROUPS_PER_STOP: usize = 20;
/// The one sync that is only a precaution. Recovery never reads the successor, and the sync before its
/// rename covers the emptying too.
const REDUNDANT_SYNC: &str = "leftover.sync()";

/// A disk, and the logs that it may hold.
type FirstState = (ModelDisk, Vec<LogModel>);

/// The lives of one log.
struct CrashRun<'a> {
    disk: ModelDisk,
    /// What was acknowledged, and then the log after each record that was written since.
    allowed: Vec<LogModel>,
    random: &'a mut Random,
}

enum LifeEnd {
    Killed,
    Violation(String),
}

/// Returns the log before a group, and after each of its records.
fn prefixes(mut model: LogModel, group: &[LogRecord]) -> Vec<LogModel> {
    let mut all = vec![model.clone()];
    for record in group {
        model.apply(record);
        all.push(model.clone());
    }
    all
}

fn check(image: &FolderImage, allowed: &[LogModel]) -> Result<(), String> {
    let files = image
        .iter()
        .filter_map(|(name, bytes)| Some((start_of(name)?, bytes.len() as u64)));
    if !files.is_sorted_by(|(start, length), (next, _)| start + length == *next) {
        return Err("the files do not adjoin".to_owned());
    }
    let log = open(folder_with(image).path()).map_err(|error| error.to_string())?;
    allowed
        .contains(&LogModel::of(&log))
        .then_some(())
        .ok_or(format!("records are lost: {:?}", log.summary))
}

impl CrashRun<'_> {
    fn try_power_cuts(&mut self) -> Result<(), LifeEnd> {
        let mut images = (0..CUTS_PER_CALL).map(|_| self.disk.after_power_cut(self.random));
        images
            .try_for_each(|image| check(&image, &self.allowed))
            .map_err(LifeEnd::Violation)
    }

    /// Runs `work`, and tries power cuts after each of its calls. A kill may drop the later calls.
    fn interrupt<T>(&mut self, work: impl FnOnce() -> T) -> Result<T, LifeEnd> {
        let (result, calls) = calls_of(work);
        for (name, mut call) in calls {
            let is_killed = self.random.below(CALLS_PER_KILL) == 0;
            if let (true, DiskCall::Write(offset, bytes)) = (is_killed, &mut call) {
                let end =
                    (*offset + self.random.below(bytes.len() + 1)).next_multiple_of(SECTOR_BYTES);
                bytes.truncate(end - *offset);
            }
            self.disk.apply(&name, call);
            self.try_power_cuts()?;
            if is_killed {
                return Err(LifeEnd::Killed);
            }
        }
        Ok(result)
    }

    fn acknowledge(&mut self, model: &LogModel) -> Result<(), LifeEnd> {
        self.allowed = vec![model.clone()];
        self.try_power_cuts()
    }

    /// Opens the log, and writes until the process is killed or stops.
    fn live(&mut self) -> Result<(), LifeEnd> {
        let image = self.disk.after_kill();
        check(&image, &self.allowed).map_err(LifeEnd::Violation)?;
        let folder = folder_with(&image);
        let mut log = self.interrupt(|| open(folder.path()).unwrap())?;
        let mut model = LogModel::of(&log);
        self.acknowledge(&model)?;
        loop {
            let (before, group) = (model.clone(), model.next_group(self.random));
            self.allowed = prefixes(before, &group);
            self.interrupt(|| log.write_group(&group).unwrap())?;
            self.acknowledge(&model)?;
            let is_idle = self.random.below(3) == 0;
            self.interrupt(|| finish_group(&mut log, is_idle))?;
            if self.random.below(GROUPS_PER_STOP) == 0 {
                return self.interrupt(|| log.close().unwrap());
            }
        }
    }
}

fn new_folder() -> FirstState {
    let folder = scratch();
    let mut disk = ModelDisk::default();
    let (_lock, calls) = calls_of(|| LogFolder(folder.path().join("raft")).lock().unwrap());
    for (name, call) in calls {
        disk.apply(&name, call);
    }
    (disk, vec![LogModel::default()])
}

/// A power cut has torn a file that is not allocated. A second one may interrupt the repair.
fn torn_appended_end() -> FirstState {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[entry(0, 0, 10)], false);
    let acknowledged = LogModel::of(&log);
    write(&mut log, &[entry(0, 1, 4_000)], false);
    let mut torn = image_of(folder.path());
    torn.last_entry().unwrap().get_mut().truncate(3_500);
    (ModelDisk::with(torn), vec![acknowledged])
}

/// A power cut has interrupted version 0.5.0 while it cut off that end in place.
fn interrupted_cut() -> FirstState {
    let (disk, allowed) = torn_appended_end();
    let (mut image, name) = (disk.after_kill(), name_of(0));
    let repaired = folder_with(&image);
    open(repaired.path()).unwrap();
    let end = image_of(repaired.path())[&name].len();
    image.get_mut(&name).unwrap()[end..SECTOR_BYTES].fill(0);
    assert!(check(&image, &allowed).is_err());
    let marker = cut_marker::path_of(Path::new(&name), end as u64);
    image.insert(marker.display().to_string(), Vec::new());
    (ModelDisk::with(image), allowed)
}

/// A kill has left a whole record and a part of the next one, both unsynced.
fn half_written_group() -> FirstState {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
    write(&mut log, &[entry(1, 0, 10)], false);
    let mut disk = ModelDisk::with(image_of(folder.path()));
    let group = [entry(1, 1, 1_200), entry(1, 2, 2_000)];
    let allowed = prefixes(LogModel::of(&log), &group);
    write(&mut log, &group, false);
    let (name, mut bytes) = image_of(folder.path()).pop_last().unwrap();
    bytes.truncate(5 * SECTOR_BYTES);
    disk.apply(&name, DiskCall::Write(0, bytes));
    (disk, allowed)
}

/// A version up to 0.4.0 created two log files, whose records were lost in a power cut.
fn unstarted_files() -> FirstState {
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[entry(0, 0, 10)], false);
    let mut image = image_of(folder.path());
    let end = image[&name_of(0)].len() as u64;
    image.insert(name_of(end), vec![0; 100]);
    image.insert(name_of(end + 100), Vec::new());
    (ModelDisk::with(image), vec![LogModel::of(&log)])
}

/// Only such a mark can tear, and few random stops write one.
fn stop_with_a_mark_in_two_sectors(random: &mut Random) -> Result<(), LifeEnd> {
    IS_NEARLY_FULL.set(false);
    let folder = scratch();
    let mut log = open(folder.path()).unwrap();
    write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
    let end = || used_length(&image_of(folder.path())[&name_of(0)]);
    while !(480..500).contains(&(end() % SECTOR_BYTES)) {
        write(&mut log, &[], false);
    }
    let mut run = CrashRun {
        disk: ModelDisk::with(image_of(folder.path())),
        allowed: vec![LogModel::of(&log)],
        random,
    };
    run.interrupt(|| log.close().unwrap())
}

/// Continues new logs, and states that those reach rarely or never. This takes no number of rounds:
/// the real code must pass the same search that finds each dropped sync.
fn first_violation() -> Option<String> {
    let random = &mut random();
    for round in 0..rounds(100) {
        if let Err(LifeEnd::Violation(violation)) = stop_with_a_mark_in_two_sectors(random) {
            return Some(format!("round {round}, at a stop: {violation}"));
        }
        for ((disk, allowed), lives, is_nearly_full) in [
            (torn_appended_end(), 2, false),
            (interrupted_cut(), 2, false),
            (half_written_group(), 2, false),
            (half_written_group(), 2, true),
            (unstarted_files(), 1, false),
            (new_folder(), 10, false),
        ] {
            IS_NEARLY_FULL.set(is_nearly_full);
            let mut run = CrashRun {
                disk,
                allowed,
                random,
            };
            for _ in 0..lives {
                if let Err(LifeEnd::Violation(violation)) = run.live() {
                    return Some(format!("round {round}: {violation}"));
                }
                if run.random.below(3) == 0 {
                    run.disk = ModelDisk::with(run.disk.after_power_cut(run.random));
                }
            }
        }
    }
    None
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "too slow without /dev/shm")]
fn a_kill_or_a_power_cut_after_any_call_loses_nothing() {
    assert_eq!(first_violation(), None);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "too slow without /dev/shm")]
fn each_missing_sync_is_found() {
    let (redundant, mut sites): (Vec<_>, Vec<_>) = sync_sites::all()
        .into_iter()
        .partition(|site| site.code == REDUNDANT_SYNC);
    assert_eq!(redundant.len(), 1);
    sites.retain(|site| {
        drop_syncs_of(site.clone());
        let violation = first_violation();
        println!("{site:?}: {violation:?}");
        violation.is_none()
    });
    assert!(
        sites.is_empty(),
        "no crash needs these syncs; add a first state that does: {sites:#?}"
    );
}

#[test]
fn a_repair_writes_no_cut_marker_and_leaves_only_the_log() {
    for is_nearly_full in [true, false] {
        IS_NEARLY_FULL.set(is_nearly_full);
        for (disk, allowed) in [torn_appended_end(), interrupted_cut()] {
            let folder = folder_with(&disk.after_kill());
            let (log, calls) = calls_of(|| open(folder.path()).unwrap());
            assert_eq!(allowed, [LogModel::of(&log)]);
            for (name, call) in calls {
                assert!(!matches!(call, DiskCall::Create) || name == "next.tmp");
            }
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        }
    }
}

#[test]
fn every_subset_of_the_sectors_of_the_last_group_may_be_lost() {
    // Moves the group through a sector, so that its boundaries fall into every part of a record.
    for (number, shift) in (0..SECTOR_BYTES).step_by(5).enumerate() {
        let folder = scratch();
        let mut log = open(folder.path()).unwrap();
        write(&mut log, &[LogRecord::Vote(Vote::new(1, 1))], false);
        write(&mut log, &[entry(1, 0, shift)], false);
        let (name, before) = image_of(folder.path()).pop_last().unwrap();
        finish_group(&mut log, number % 2 == 0);
        let group = [
            entry(1, 1, 300),
            LogRecord::Commit(id(1, 1)),
            entry(1, 2, 1_100),
            LogRecord::Vote(Vote::new(2, 1)),
        ];
        let allowed = prefixes(LogModel::of(&log), &group);
        write(&mut log, &group, false);
        let after = &image_of(folder.path())[&name];
        let sectors =
            used_length(&before) / SECTOR_BYTES..used_length(after).div_ceil(SECTOR_BYTES);
        assert!(sectors.len() >= 4);
        for lost in 0..1 << sectors.len() {
            let mut torn = after.clone();
            for sector in sectors
                .clone()
                .filter(|it| lost >> (it - sectors.start) & 1 == 1)
            {
                let range = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
                torn[range.clone()].copy_from_slice(&before[range]);
            }
            assert_eq!(
                check(&[(name.clone(), torn)].into(), &allowed),
                Ok(()),
                "{shift}: {lost:b}"
            );
        }
    }
}

#[test]
fn an_appended_group_may_lose_its_first_block_and_leave_a_hole_after_it() {
    let bytes = [[1; 100].as_slice(), &[0; 8_092], &[1; 100]].concat();
    assert!(is_torn(&bytes, 100, None, &[0..4_096, 8_192..8_292]));
    assert!(!is_torn(
        &bytes,
        100,
        None,
        std::slice::from_ref(&(0..8_292))
    ));
}
