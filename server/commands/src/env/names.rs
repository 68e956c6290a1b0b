//! The names of variables: how a key gets one, and which ones need `--allow`.

/// Names by which a writer of keys could run code or redirect traffic. A final `*` matches any rest.
const PROTECTED: [&str; 8] = [
    // This client, the loader and the C library.
    "CONCLAVE_* LD_* DYLD_* GLIBC_* MALLOC_* GCONV_PATH GETCONF_DIR HOSTALIASES LANG LANGUAGE LC_* \
     LIBPATH LOCALDOMAIN LOCPATH NLSPATH RESOLV_* RES_OPTIONS TZDIR",
    // Where programs and their settings are found.
    "PATH HOME SHELL TMPDIR XDG_* TERM TERMCAP TERMINFO* TERMPATH INPUTRC",
    // What shells run, expand or write to.
    "_ ARGV0 BASH* CDPATH COMPREPLY COMP_* DIRSTACK ENV EXECIGNORE FCEDIT FIGNORE FPATH FUNCNAME \
     GLOBIGNORE GLOBSORT HISTCHARS HISTCONTROL HISTFILE HISTIGNORE HOSTFILE IFS KEYBOARD_HACK KSH* \
     MAIL MAILPATH MODULE_PATH NULLCMD OLDPWD OPTARG POSIXLY_CORRECT POSTEDIT PROMPT PROMPT2 PROMPT3 \
     PROMPT4 PROMPT_COMMAND PROMPT_EOL_MARK PS0 PS1 PS2 PS3 PS4 PSVAR PWD READLINE_* READNULLCMD \
     RPROMPT RPROMPT2 RPS1 RPS2 SHELLOPTS SPROMPT STTY TEXTDOMAIN* TMPPREFIX USERNAME WATCHFMT \
     ZBEEP ZDOTDIR ZLE_* ZSH*",
    // Integer variables of bash, zsh and ksh. A shell evaluates them as arithmetic, which can run commands.
    "ARGC BAUD COLUMNS DIRSTACKSIZE EGID EPOCHREALTIME EPOCHSECONDS ERRNO EUID FUNCNEST GID GROUPS \
     HISTCMD HISTFILESIZE HISTSIZE JOBMAX KEYTIMEOUT LINENO LINES LISTMAX LOGCHECK MAILCHECK MBEGIN \
     MEND MENUSCROLL OPTERR OPTIND PERIOD PGRP PIPESTATUS PPID RANDOM REPORTMEMORY REPORTTIME \
     SAVEHIST SECONDS SHLVL SRANDOM TMOUT TRY_BLOCK_* TTYIDLE UID",
    // Interpreters and runtimes.
    "NODE_OPTIONS NODE_PATH NODE_REPL_* NPM_CONFIG_* BUN_OPTIONS PYTHON* PIP_* PERL* RUBY* GEM_HOME \
     GEM_PATH BUNDLE_GEMFILE CLASSPATH JAVA_HOME JAVA_OPTS JAVA_OPTIONS JAVA_TOOL_OPTIONS \
     JDK_JAVA_OPTIONS _JAVA_OPTIONS LUA_* PHPRC PHP_INI_SCAN_DIR TCLLIBPATH ERL_* CORECLR_* \
     DOTNET_STARTUP_HOOKS DOTNET_ADDITIONAL_DEPS DOTNET_ROOT GODEBUG GOFLAGS GOPROXY RUSTC* CARGO_*",
    // Programs that other programs start.
    "BROWSER EDITOR VISUAL PAGER MANOPT MANPAGER MANPATH LESS LESSOPEN LESSCLOSE VIMINIT EXINIT \
     GIT_* SSH_ASKPASS* SSH_AUTH_SOCK SUDO_* SYSTEMD_* RSYNC_RSH TAR_OPTIONS MAKEFLAGS MAKEFILES",
    // Where connections go.
    "HTTP_PROXY HTTPS_PROXY FTP_PROXY ALL_PROXY NO_PROXY CURL_HOME WGETRC DOCKER_HOST DOCKER_CONFIG \
     KUBECONFIG",
    // Which certificates are trusted.
    "OPENSSL_* SSL_CERT_FILE SSL_CERT_DIR SSLKEYLOGFILE CURL_CA_BUNDLE REQUESTS_CA_BUNDLE \
     AWS_CA_BUNDLE NODE_EXTRA_CA_CERTS NODE_TLS_REJECT_UNAUTHORIZED KRB5_CONFIG",
];

/// Turns `db/host` into `db_host`. The result may be invalid.
pub(super) fn of_key(relative_key: &[u8]) -> String {
    let mut name = String::from_utf8_lossy(relative_key).into_owned();
    // Spring reads `a[0].b` from `A_0_B`, and .NET reads `A:B` from `A__B`.
    for (signs, replacement) in [("].", "_"), ("]/", "_"), ("][", "_"), (":", "__")] {
        name = name.replace(signs, replacement);
    }
    name.replace(|it: char| it.is_ascii_punctuation(), "_")
}

pub(super) fn parse(name: &str) -> Result<String, &'static str> {
    let may_start = |c: char| c.is_ascii_alphabetic() || c == '_';
    if name.starts_with(may_start) && name.chars().all(|c| may_start(c) || c.is_ascii_digit()) {
        Ok(name.to_owned())
    } else {
        Err("a variable's name consists of A to Z, digits and _, and does not start with a digit")
    }
}

pub(super) fn has_both_cases(name: &str) -> bool {
    name.bytes().any(|it| it.is_ascii_uppercase()) && name.bytes().any(|it| it.is_ascii_lowercase())
}

/// Ignores case, because programs also obey names such as `http_proxy` and zsh's `path`.
pub(super) fn is_protected(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let mut patterns = PROTECTED
        .into_iter()
        .chain([conclave_base::platform::PROTECTED_VARIABLES])
        .flat_map(str::split_whitespace);
    patterns.any(|pattern| {
        pattern
            .strip_suffix('*')
            .map_or(name == pattern, |start| name.starts_with(start))
    })
}
