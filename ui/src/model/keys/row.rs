//! One row of the list of keys.

/// One row of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRow {
    /// Index in the whole list, from 0.
    pub at: usize,
    /// The key's id or the folder's prefix. A placeholder has its level's prefix.
    pub name: String,
    /// The displayed text.
    pub label: String,
    /// Number of ancestor folders.
    pub depth: usize,
    /// Position within its folder, from 1.
    pub position: usize,
    /// Number of entries in the parent folder, if known.
    pub of: Option<usize>,
    pub kind: RowKind,
    pub mark: RowFlags,
}

/// Display state of a row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowFlags {
    /// The row that keyboard navigation is on.
    pub is_active: bool,
    /// The row's key or folder is open in the pane.
    pub is_selected: bool,
    /// Sequence number of the change being highlighted; 0 if there is none.
    pub flash: u64,
}

/// A row's type and metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowKind {
    Key,
    Folder {
        count: u64,
        is_capped: bool,
        is_open: bool,
    },
    /// Placeholder for the entries that were skipped to reach a key.
    Earlier,
    /// Placeholder for the entries after the loaded ones.
    More {
        loaded: u64,
        of: Option<u64>,
        failure: Option<String>,
        /// Loading is paused until the user asks for more.
        is_held: bool,
    },
}

impl KeyRow {
    /// Returns an id that is unique in the list.
    #[must_use]
    pub fn id(&self) -> String {
        let kind = match self.kind {
            RowKind::Key => 'k',
            RowKind::Folder { .. } => 'f',
            RowKind::Earlier => 'e',
            RowKind::More { .. } => 'm',
        };
        format!("{kind}{}", self.name)
    }
}
