//! The commands `history --prefix`, `diff`, `apply`, `rollback`, `cp` and `mv`.

mod clashes;
mod comparing;
mod ids;
mod names;
mod quotas;
mod secrets;
mod writing;

use conclave_tests::folder_shell::FolderShell;
