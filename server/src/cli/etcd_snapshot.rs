//! Recognises a snapshot that etcd has saved, and says how to convert it. Its format is never read.

use std::io::{Cursor, Read};
use std::path::Path;

use conclave_base::util::shell::quoted_path;
use conclave_commands::tool::{Status, ToolError};

/// A snapshot is a bbolt file, which begins with the number of its first page. No backup begins so:
/// that would be an empty record.
const FIRST_PAGE: [u8; 8] = [0; 8];
/// bbolt's magic number, which follows the page's header of 16 bytes.
const MAGIC: [u8; 4] = [0xed, 0xda, 0x0c, 0xed];
const START_BYTES: usize = 16 + MAGIC.len();

/// Fails for a snapshot of etcd. Otherwise returns the whole input.
pub(super) fn refuse<R: Read>(mut input: R, path: &Path) -> Result<impl Read + use<R>, ToolError> {
    let mut start = Vec::new();
    let read = input
        .by_ref()
        .take(START_BYTES as u64)
        .read_to_end(&mut start);
    read.map_err(|error| ToolError::reading(path, &error))?;
    if start.len() == START_BYTES && start.starts_with(&FIRST_PAGE) && start.ends_with(&MAGIC) {
        let text = format!(
            "`{}` is a snapshot of etcd, which Conclave cannot read. {}",
            path.display(),
            how_to_convert(path.is_file().then_some(path))
        );
        return Err(ToolError::new(Status::Data, text));
    }
    Ok(Cursor::new(start).chain(input))
}

/// Returns the commands that turn a snapshot of etcd into a backup. Without a `file`, they have a
/// placeholder.
pub(super) fn how_to_convert(file: Option<&Path>) -> String {
    let file = file.map_or_else(|| "FILE".to_owned(), quoted_path);
    format!(
        "Convert the snapshot with a temporary etcd, on a machine whose ports 2379 and 2380 are free:\n\
         etcdutl snapshot restore {file} --data-dir etcd-tmp\n\
         etcd --data-dir etcd-tmp\n\
         conclave backup --from-etcd localhost:2379 --out etcd.backup\n\
         Run the last command in a second terminal, with --user root:PASSWORD if etcd had passwords. \
         With etcd 3.4, use etcdctl instead of etcdutl"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed_on(input: &[u8]) -> Result<Vec<u8>, ToolError> {
        let mut whole = Vec::new();
        let mut reader = refuse(input, Path::new("-"))?;
        reader.read_to_end(&mut whole).unwrap();
        Ok(whole)
    }

    #[test]
    fn only_the_start_of_a_bbolt_file_is_refused() {
        let snapshot = [&[0; 16][..], &MAGIC, b"rest"].concat();
        let error = passed_on(&snapshot).unwrap_err();
        assert_eq!(error.status, Status::Data);
        assert!(
            error.to_string().contains("snapshot restore FILE "),
            "{error}"
        );

        for other in [
            Vec::new(),
            vec![0; 4_096],
            [&[0; 8][..], &MAGIC].concat(),
            [&[1; 16][..], &MAGIC, b"rest"].concat(),
        ] {
            assert_eq!(passed_on(&other).unwrap(), other);
        }
    }
}
