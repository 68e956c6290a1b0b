//! Names and addresses of folders.

use conclave_shared::{limits, plan::is_reserved};

use crate::model::{address::Address, invisible::visible, key_id};

pub const RESERVED: &str = "The keys below conclave/ belong to Conclave itself.";

/// Returns the address of a folder's pane. The list and the tab stay as they are.
#[must_use]
pub fn address_of(address: Address, folder: Option<&str>) -> Address {
    [
        "key", "start", "listed", "before", "since", "revision", "with",
    ]
    .into_iter()
    .fold(address, |address, name| address.with(name, None))
    .with("folder", folder)
}

/// As [`address_of`], but ends a search that would keep the folder out of the tree.
#[must_use]
pub fn address_above(mut address: Address, folder: &str) -> Address {
    if !folder.starts_with(address.get("prefix").unwrap_or_default()) {
        address = address.with("prefix", None).with("only", None);
    }
    address_of(address, Some(folder))
}

/// Returns the delimiter of the address, which is empty for a flat list.
#[must_use]
pub fn delimiter(address: &Address) -> &str {
    if address.get("view") == Some("flat") {
        ""
    } else {
        address.get("delimiter").unwrap_or("/")
    }
}

/// Returns the address that shows a flat list instead of folders, or the reverse.
#[must_use]
pub fn other_view(address: &Address) -> Address {
    let own = address.get("delimiter").filter(|it| !it.is_empty());
    let view = (!delimiter(address).is_empty()).then_some("flat");
    let first_page = address.clone().with("start", None).with("listed", None);
    first_page.with("delimiter", own).with("view", view)
}

/// Returns a folder's name for use in a sentence.
#[must_use]
pub fn shown(folder: &str) -> String {
    if folder.is_empty() {
        "All keys".to_owned()
    } else {
        visible(folder)
    }
}

/// Returns the name of a key within its folder, for display.
#[must_use]
pub fn relative(folder: &str, id: &str) -> String {
    key_id::label(
        id.strip_prefix(folder)
            .filter(|rest| !rest.is_empty())
            .unwrap_or(id),
    )
}

/// Returns the name of a folder's export, without its extension.
#[must_use]
pub fn export_stem(folder: &str) -> String {
    format!(
        "{:.100}export",
        folder.trim_start_matches('/').replace('/', "-")
    )
}

/// Returns a name up to its last `/`.
#[must_use]
pub fn folder_of(name: &str) -> &str {
    &name[..name.rfind('/').map_or(0, |at| at + 1)]
}

#[must_use]
pub fn parent(folder: &str) -> &str {
    folder_of(folder.strip_suffix('/').unwrap_or(folder))
}

/// Returns the longest text with which both names start.
#[must_use]
pub fn shared_start<'a>(one: &'a str, other: &str) -> &'a str {
    let pairs = one.bytes().zip(other.bytes());
    &one[..one.floor_char_boundary(pairs.take_while(|(a, b)| a == b).count())]
}

/// Adds the final `/` to a typed name, so that `app` never touches `apple/`. Beside a folder with
/// another delimiter, the name may end in that delimiter instead.
#[must_use]
pub fn completed(typed: &str, beside: &str) -> String {
    let delimiter = beside
        .chars()
        .last()
        .filter(|it| !it.is_ascii_alphanumeric());
    let is_complete = typed.is_empty() || typed.ends_with(['/', delimiter.unwrap_or('/')]);
    format!("{typed}{}", if is_complete { "" } else { "/" })
}

/// Explains why keys cannot be compared or copied between two folders; `None` if they can.
#[must_use]
pub fn why_no_pair(folder: &str, other: &str) -> Option<&'static str> {
    if folder.starts_with(other) || other.starts_with(folder) {
        Some("Choose two separate folders: one of these contains the other.")
    } else {
        (is_reserved(folder.as_bytes()) || is_reserved(other.as_bytes())).then_some(RESERVED)
    }
}

/// Says why a transaction would refuse a key's name or value as too long; `None` if both fit.
#[must_use]
pub fn above_limit(key: &[u8], value_bytes: usize) -> Option<&'static str> {
    if key.len() > limits::LONG_KEY_BYTES {
        Some("is longer than 4,096 bytes")
    } else {
        (value_bytes > limits::VALUE_BYTES).then_some("has a value above the limit of 1 MiB")
    }
}

/// Returns the name that a key of the folder `from` has in the folder `to`.
#[must_use]
pub fn moved(key: &[u8], from: &str, to: &str) -> Vec<u8> {
    [
        to.as_bytes(),
        key.strip_prefix(from.as_bytes()).unwrap_or(key),
    ]
    .concat()
}
