//! Writes the manual pages and the shells' completions into a folder, from the program's own command lines:
//! `cargo run --example manual -- FOLDER`.

use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Context, Result};
use clap_complete::Shell;
use clap_mangen::Man;
use conclave_server::cli::{command_lines, completion_script};

fn main() -> Result<()> {
    let folder = env::args_os().nth(1).context("the folder is missing")?;
    let folder = PathBuf::from(folder);
    fs::create_dir_all(&folder).context("making the folder")?;
    let (node, tools) = command_lines();
    let verbs = tools.iter().flat_map(|tool| {
        tool.get_subcommands().map(|verb| {
            verb.clone()
                .name(format!("{} {}", tool.get_name(), verb.get_name()))
        })
    });
    for command in [node].into_iter().chain(tools.clone()).chain(verbs) {
        let words = command.get_name().to_owned();
        let page = words.replace(' ', "-");
        let command = command.name(page.clone()).bin_name(words);
        let mut text = Vec::new();
        Man::new(command).render(&mut text).context("a page")?;
        // Without this, the examples would be filled like a paragraph.
        let text = String::from_utf8(text).context("a page")?;
        let text = text.replace(".SH EXTRA\n", ".SH NOTES\n.nf\n");
        fs::write(folder.join(format!("{page}.1")), text).context("writing a page")?;
    }
    for (shell, file) in [
        (Shell::Bash, "conclave.bash"),
        (Shell::Fish, "conclave.fish"),
        (Shell::Zsh, "_conclave"),
    ] {
        fs::write(folder.join(file), completion_script(shell)).context("writing completions")?;
    }
    Ok(())
}
