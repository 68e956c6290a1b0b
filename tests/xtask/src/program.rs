//! Builds the dashboard's wasm as a main module plus lazily loaded screens.
//!
//! Trunk builds the other assets but cannot split wasm. `wasm-split-cli` uses
//! the linker's relocations to move code used only by lazy screens
//! (`ui/src/pages/later.rs`) into a separate file. File names include a content
//! hash, because browsers cache these files indefinitely.

use std::{
    fs,
    hash::{DefaultHasher, Hasher},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::{
    process::{path_with, run},
    tools::{Tools, WASM},
    workspace::Workspace,
};

pub(crate) const PACKAGE: &str = "conclave-ui";
/// The cargo profile of the wasm build, and the name of its output folder.
pub(crate) const PROFILE: &str = "wasm-release";
/// Base file name of the main module before a content hash is added.
const MAIN: &str = "main";
/// File name prefix that the splitter gives each split point.
const SPLIT: &str = "split_";
/// The splitter's loader, and how wasm-bindgen's script imports it.
const LOADER: &str = "__wasm_split.js";
const LOADER_IMPORT: &str = "import * as import1 from \"./__wasm_split.js\"\n";
/// The loader's import of wasm-bindgen's script.
const SCRIPT_IMPORT: &str = "import { initSync } from \"./main.js\";\n";
/// WebAssembly features used by rustc and wasm-bindgen, supported by all browsers since 2023.
const FEATURES: [&str; 6] = [
    "--enable-bulk-memory",
    "--enable-nontrapping-float-to-int",
    "--enable-sign-ext",
    "--enable-mutable-globals",
    "--enable-reference-types",
    "--enable-multivalue",
];

/// Builds the wasm modules into `dist` and adds their startup code to the page.
///
/// # Errors
///
/// When a tool fails or its output has an unexpected format.
pub(crate) fn add(workspace: &Workspace, tools: &Tools, dist: &Path) -> Result<()> {
    let work = workspace.target().join("dashboard");
    if work.exists() {
        fs::remove_dir_all(&work).context("removing the previous wasm build")?;
    }
    let pieces = work.join("pieces");
    fs::create_dir_all(&pieces).context("creating the wasm build directory")?;
    link(workspace)?;
    split(workspace, tools, &pieces)?;
    bind(workspace, tools, &pieces)?;

    let mut script = script(&pieces)?;
    for name in split_points(&pieces)? {
        let plain = format!("{SPLIT}{name}.wasm");
        let code = optimised(workspace, tools, &pieces.join(&plain))?;
        let file = format!("{name}-{}.wasm", digest(&code));
        fs::write(dist.join(&file), code).with_context(|| file.clone())?;
        script = replaced(&script, &format!("\"./{plain}\""), &format!("\"./{file}\""))?;
    }
    let code = optimised(workspace, tools, &pieces.join("bound/main_bg.wasm"))?;
    let program = format!("{PACKAGE}-{}_bg.wasm", digest(&code));
    fs::write(dist.join(&program), code).with_context(|| program.clone())?;
    let starter = format!("{PACKAGE}-{}.js", digest(script.as_bytes()));
    fs::write(dist.join(&starter), script).with_context(|| starter.clone())?;
    start_from_page(&dist.join("index.html"), &starter, &program)
}

/// Compiles and links, with the relocations that splitting needs.
fn link(workspace: &Workspace) -> Result<()> {
    let mut cargo = workspace.cargo(&["rustc", "--locked", "--package", PACKAGE]);
    cargo
        .args(["--bin", PACKAGE, "--features", "split"])
        .args(["--profile", PROFILE, "--target", WASM])
        // The flag applies only to this crate, so dependencies are not rebuilt.
        .args(["--", "-Clink-arg=--emit-relocs"]);
    run(cargo)
}

fn split(workspace: &Workspace, tools: &Tools, pieces: &Path) -> Result<()> {
    let linked = workspace
        .target()
        .join(WASM)
        .join(PROFILE)
        .join(format!("{PACKAGE}.wasm"));
    let mut splitter = workspace.command("wasm-split-cli");
    splitter
        .env("PATH", path_with(&tools.path)?)
        .arg(linked)
        .arg(pieces)
        .args(["--target", "web", "--out-name", MAIN]);
    run(splitter)
}

/// Generates the JavaScript bindings. The other modules call the browser through the main one and
/// need none.
fn bind(workspace: &Workspace, tools: &Tools, pieces: &Path) -> Result<()> {
    let mut bindgen = workspace.command("wasm-bindgen");
    bindgen
        .env("PATH", path_with(&tools.path)?)
        .args(["--target", "web", "--no-typescript", "--out-name", MAIN])
        // Preserve the names of symbols that the modules share.
        .args(["--keep-lld-exports", "--no-demangle"])
        .arg("--out-dir")
        .arg(pieces.join("bound"))
        .arg(pieces.join(format!("{MAIN}.wasm")));
    run(bindgen)
}

/// Returns the bindings script with the loader inlined. The two import each
/// other, so as separate files they could not have content-hashed names.
fn script(pieces: &Path) -> Result<String> {
    let read = |name: &str| {
        fs::read_to_string(pieces.join(name)).with_context(|| format!("reading {name}"))
    };
    let script = replaced(&read("bound/main.js")?, LOADER_IMPORT, "")?;
    let loader = replaced(&read(LOADER)?, SCRIPT_IMPORT, "")?;
    let mut imports = String::from("const import1 = {");
    for name in split_points(pieces)? {
        imports.push_str(&format!(" __wasm_split_load_{name},"));
    }
    imports.push_str(" };\n");
    let loader = loader.replace("export const ", "const ");
    Ok(script + &loader + &imports)
}

/// Returns the sorted names of the lazily loaded modules.
fn split_points(pieces: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(pieces).context("listing the wasm modules")? {
        let name = entry.context("listing the wasm modules")?.file_name();
        let name = name.to_string_lossy();
        if let Some(name) = name
            .strip_prefix(SPLIT)
            .and_then(|name| name.strip_suffix(".wasm"))
        {
            names.push(name.to_owned());
        } else if name.ends_with(".wasm") && name != format!("{MAIN}.wasm") {
            // For example a chunk shared by several split points, which is loaded under a different
            // name.
            bail!("wasm-split produced the unexpected module {name}");
        }
    }
    names.sort();
    Ok(names)
}

/// Returns a module optimised for size.
fn optimised(workspace: &Workspace, tools: &Tools, piece: &Path) -> Result<Vec<u8>> {
    let read = |path: &PathBuf| fs::read(path).with_context(|| path.display().to_string());
    if !tools.wasm_opt {
        return read(&piece.to_path_buf());
    }
    let small = piece.with_extension("small");
    let mut optimiser = workspace.command("wasm-opt");
    optimiser
        .env("PATH", path_with(&tools.path)?)
        .arg("-Oz")
        .args(FEATURES)
        .arg(piece)
        .arg("-o")
        .arg(&small);
    run(optimiser)?;
    read(&small)
}

/// Edits the page to preload and start the wasm module.
fn start_from_page(page: &Path, starter: &str, program: &str) -> Result<()> {
    let text = fs::read_to_string(page).context("reading the page")?;
    let start = format!(
        "<link rel=\"modulepreload\" href=\"/ui/{starter}\" crossorigin=\"anonymous\" />
    <link rel=\"preload\" href=\"/ui/{program}\" crossorigin=\"anonymous\" as=\"fetch\" type=\"application/wasm\" />
    <script type=\"module\">
      import init from \"/ui/{starter}\";
      await init({{ module_or_path: \"/ui/{program}\" }});
    </script>
  </head>"
    );
    fs::write(page, replaced(&text, "</head>", &start)?).context("writing the page")
}

/// Replaces text that must occur exactly once. Any other count means that a tool's output format
/// has changed.
fn replaced(text: &str, from: &str, to: &str) -> Result<String> {
    if text.matches(from).count() != 1 {
        bail!("expected exactly one match in a generated file: {from}");
    }
    Ok(text.replace(from, to))
}

/// Returns a content hash of 16 hexadecimal digits.
fn digest(bytes: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    format!("{:016x}", hasher.finish())
}
