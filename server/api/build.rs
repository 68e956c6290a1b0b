//! Embeds the built dashboard as a table of bytes for `http::dashboard`. The files come from `server/dashboard`, which is part
//! of the source, or from the folder that `CONCLAVE_UI_DIST` names.
//!
//! `server/dashboard` has only a brotli copy of most files. The gzip copies are made here, because browsers accept brotli only
//! over HTTPS and from `localhost`.

#![expect(
    clippy::disallowed_methods,
    reason = "cargo speaks to build scripts by environment"
)]

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest, Sha256};

/// Names the folder of another built dashboard.
const FOLDER: &str = "CONCLAVE_UI_DIST";
/// The page: its inline scripts are read here.
const PAGE: &str = "index.html";

fn main() -> Result<()> {
    let manifest = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").context("not under cargo")?);
    let out = PathBuf::from(env::var_os("OUT_DIR").context("not under cargo")?);
    let folder = env::var_os(FOLDER).filter(|folder| !folder.is_empty());
    let folder = folder.map_or_else(|| manifest.join("../dashboard"), PathBuf::from);
    println!("cargo::rerun-if-env-changed={FOLDER}");
    println!("cargo::rerun-if-changed={}", folder.display());
    println!("cargo::rerun-if-changed=build.rs");
    let mut files = files_below(&folder, "")?;
    if !files.contains_key(PAGE) {
        bail!(
            "no built dashboard in {}: it has no {PAGE}",
            folder.display()
        );
    }
    for (name, brotli) in files.clone() {
        if let Some(name) = name.strip_suffix(".br") {
            let gzip = out.join(format!("{}.gz", name.replace('/', "-")));
            write_gzip(&brotli, &gzip).with_context(|| format!("compressing {name}"))?;
            files.insert(format!("{name}.gz"), gzip);
        }
    }
    fs::write(out.join("dashboard_files.rs"), table(&files)?).context("writing the table of files")
}

fn write_gzip(brotli: &Path, gzip: &Path) -> Result<()> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    brotli_decompressor::BrotliDecompress(&mut fs::File::open(brotli)?, &mut encoder)?;
    Ok(fs::write(gzip, encoder.finish()?)?)
}

/// Returns the served files below a folder by their names.
fn files_below(folder: &Path, prefix: &str) -> Result<BTreeMap<String, PathBuf>> {
    let mut files = BTreeMap::new();
    let reading = || format!("reading {}", folder.display());
    for entry in fs::read_dir(folder).with_context(reading)? {
        let entry = entry.with_context(reading)?;
        let file_name = entry.file_name().to_string_lossy().into_owned();
        let name = format!("{prefix}{file_name}");
        // Hidden files and the stamp, which has no extension, are the build's own.
        if file_name.starts_with('.') || file_name == "STAMP" {
            continue;
        }
        if entry.file_type().with_context(reading)?.is_dir() {
            files.extend(files_below(&entry.path(), &format!("{name}/"))?);
        } else {
            files.insert(name, entry.path().canonicalize().with_context(reading)?);
        }
    }
    Ok(files)
}

/// Writes the Rust expressions that `http::dashboard` includes.
fn table(files: &BTreeMap<String, PathBuf>) -> Result<String> {
    let mut rows = String::new();
    let mut build = Sha256::new();
    let mut scripts = String::new();
    let plain = |name: &String| {
        let copied = name
            .strip_suffix(".br")
            .or_else(|| name.strip_suffix(".gz"));
        copied.unwrap_or(name).to_owned()
    };
    for name in files.keys().map(plain).collect::<BTreeSet<_>>() {
        let gzip = format!("{name}.gz");
        let content = files.get(&name).unwrap_or_else(|| &files[&gzip]);
        let bytes = fs::read(content).with_context(|| name.clone())?;
        let digest = Sha256::digest(&bytes);
        build.update(name.as_bytes());
        build.update(digest);
        if name == PAGE {
            scripts = inline_scripts(&String::from_utf8_lossy(&bytes));
        }
        writeln!(
            rows,
            "    Asset {{ name: {name:?}, tag: {:?}, identity: {}, brotli: {}, gzip: {} }},",
            hex(&digest[..8]),
            copy(files, &name),
            copy(files, &format!("{name}.br")),
            copy(files, &gzip),
        )?;
    }
    let id = hex(&build.finalize()[..6]);
    Ok(format!(
        "Embedded {{ build: {id:?}, script_hashes: {scripts:?}, files: &[\n{rows}] }}\n"
    ))
}

fn copy(files: &BTreeMap<String, PathBuf>, name: &str) -> String {
    files.get(name).map_or_else(
        || "None".to_owned(),
        |path| format!("Some(include_bytes!({path:?}))"),
    )
}

/// Returns the source expressions that let a page's inline scripts run and no others.
fn inline_scripts(page: &str) -> String {
    let mut hashes = String::new();
    for part in page.split("<script").skip(1) {
        let Some((tag, rest)) = part.split_once('>') else {
            continue;
        };
        let Some((script, _)) = rest.split_once("</script>") else {
            continue;
        };
        if !tag.contains("src=") {
            hashes.push_str(" 'sha256-");
            hashes.push_str(&STANDARD.encode(Sha256::digest(script.as_bytes())));
            hashes.push('\'');
        }
    }
    hashes
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
