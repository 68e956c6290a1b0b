//! `conclave completion`: clap's script for commands and flags, extended by keys from the cluster.

use clap::{Args, ValueEnum};
use clap_complete::Shell;
use conclave_commands::CommandResult;
use conclave_commands::terminal::print;

use crate::cli::usage::command_lines;

pub(super) const HELP: &str = "\
Keys are completed from the cluster at CONCLAVE_ADDR, if it answers within 300 ms.

Examples:
  source <(conclave completion bash)
  source <(conclave completion zsh)
  conclave completion fish | source";

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ShellName {
    Bash,
    Zsh,
    Fish,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct CompletionFlags {
    /// The shell.
    shell: ShellName,
}

const BASH: &str = r#"
_conclave_with_keys() {
    local line=${COMP_LINE-${COMP_WORDS[*]}} word name typed=
    local pattern='^ *[^ ]+ +(get|put|del|incr|usage|ls|history|undo|watch|export|hold|diff|rollback|cp|mv|mirror|env) +((\\.|[^ \\])*)$'
    if [[ ${line:0:${COMP_POINT-${#line}}} =~ $pattern && ${BASH_REMATCH[2]} != -* ]]; then
        word=${BASH_REMATCH[2]//\\/} COMPREPLY=()
        # Bash splits a word at : and =, and replaces only the last part.
        (( COMP_CWORD == 2 )) || typed=${word%"${word##*[:=]}"}
        while IFS= read -r name; do
            [[ $name == "$word" && $name == */ ]] || name=${word%"${word##*/}"}$name
            printf -v name %q "${name#"$typed"}"
            COMPREPLY+=("$name")
        done < <("$1" ls --text-only --timeout 300ms --level stale -- "$word" 2>/dev/null | head -n 1000)
        [[ ${COMPREPLY[0]-} != */ ]] || compopt -o nospace 2>/dev/null
        return 0
    fi
    _conclave "$@"
}
complete -F _conclave_with_keys -o bashdefault -o default conclave
"#;

/// Replaces the end of clap's script, which either runs or registers its function.
const ZSH: &str = r#"
_conclave_with_keys() {
    if (( CURRENT == 3 )) && [[ $words[2] == (get|put|del|incr|usage|ls|history|undo|watch|export|hold|diff|rollback|cp|mv|mirror|env) && $PREFIX != -* ]]; then
        local -a names=(${(f)"$($words[1] ls --text-only --timeout 300ms --level stale -- ${(Q)PREFIX} 2>/dev/null | head -n 1000)"})
        compset -P '*/'
        compadd -S '' -- ${(M)names:#*/}
        compadd -- ${names:#*/}
    else
        _conclave_flags "$@"
    fi
}
if [ "$funcstack[1]" = "_conclave" ]; then
    _conclave_with_keys "$@"
else
    compdef _conclave_with_keys conclave
fi
"#;

const FISH: &str = r"
function __conclave_keys
    set -l word (commandline -ct | string unescape)
    set -l folder (string replace -r '[^/]*$' '' -- $word)
    for name in (conclave ls --text-only --timeout 300ms --level stale -- $word 2>/dev/null | head -n 1000)
        printf '%s%s\n' $folder $name
    end
end
complete -c conclave -f -n '__fish_seen_subcommand_from get put del incr usage ls history undo watch export hold diff rollback cp mv mirror env; and test (count (commandline -opc)) = 2' -a '(__conclave_keys)'
";

/// Returns the completion script for bash, zsh or fish.
#[must_use]
pub fn completion_script(shell: Shell) -> String {
    let (mut whole, commands) = command_lines();
    for command in commands {
        let name = command.get_name().replace("conclave ", "");
        whole = whole.subcommand(command.name(name));
    }
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut whole, "conclave", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    match shell {
        Shell::Bash => script + BASH,
        Shell::Fish => script + FISH,
        Shell::Zsh => {
            let end = script
                .rfind("if [ \"$funcstack[1]\"")
                .unwrap_or(script.len());
            // A node's optional directory would take the command's name, and `*::` would take the
            // flags after a command's first arguments.
            script[..end]
                .replacen("\n_conclave() {", "\n_conclave_flags() {", 1)
                .replacen("'::directory -- Data directory:_files' \\\n", "", 1)
                .replacen("$line[2]", "$line[1]", 3)
                .replace("\n'*::", "\n'*:")
                + ZSH
        }
        _ => script,
    }
}

pub(super) fn run(flags: &CompletionFlags) -> CommandResult {
    let shell = match flags.shell {
        ShellName::Bash => Shell::Bash,
        ShellName::Zsh => Shell::Zsh,
        ShellName::Fish => Shell::Fish,
    };
    print(completion_script(shell).as_bytes()).map(|()| 0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn zsh_takes_the_first_argument_for_the_command() {
        let script = super::completion_script(super::Shell::Zsh);
        let (node, _) = script.split_once("(get)").unwrap();
        assert!(
            node.contains("case $line[1] in") && !node.contains("\n'::"),
            "{node}"
        );
    }
}
