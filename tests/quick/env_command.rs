//! `conclave env`. The tests use the system's `sh`, and also bash and zsh where they are installed.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use conclave_tests::Cluster;
use conclave_tests::api::watch::put;
use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::report::skipped;
use conclave_tests::tools::DONE_WITHIN;

/// Runs `conclave env`, with `script` as its command unless that is empty.
async fn env(cluster: &Cluster, line: &str, script: &str) -> Exit {
    let line = format!("env {line} --addr {}", cluster[0].http_address());
    let mut args: Vec<_> = line.split(' ').collect();
    if !script.is_empty() {
        args.extend(["--", "sh", "-c", script]);
    }
    run_in(
        cluster.folder(),
        &args,
        &[("PRESET", "caller")],
        DONE_WITHIN,
    )
    .await
}

fn shells() -> impl Iterator<Item = &'static str> {
    let is_installed = |shell: &&str| {
        let status = Command::new(shell).args(["-c", ":"]).status();
        status
            .inspect_err(|_| skipped(&format!("{shell} is not installed")))
            .is_ok()
    };
    ["bash", "zsh"]
        .into_iter()
        .filter(is_installed)
        .chain(["sh"])
}

#[tokio::test]
async fn later_folders_and_set_variables_win() {
    let cluster = Cluster::single().await;
    for (key, value) in [
        ("base/db/host", "a"),
        ("base/max-age.s", "1"),
        ("app/DB_HOST", "b"),
        ("app/preset", "key"),
        ("apple/x", "2"),
    ] {
        put(&cluster[0], key, value).await;
    }
    let printed = env(&cluster, "base app", "").await;
    assert_eq!(printed.stdout, "export DB_HOST='b'\nexport MAX_AGE_S='1'\n");
    assert!(printed.stderr.contains("PRESET"), "{printed:?}");
    let script = "echo $DB_HOST $MAX_AGE_S $PRESET";
    assert_eq!(
        env(&cluster, "base app", script).await.stdout,
        "b 1 caller\n"
    );
    assert_eq!(
        env(&cluster, "app base --override", script).await.stdout,
        "a 1 key\n"
    );
}

#[tokio::test]
async fn punctuation_gives_the_names_that_spring_and_dotnet_read() {
    let cluster = Cluster::single().await;
    for name in ["a%5B0%5D", "b%5B1%5D.c", "db:conn", "x%3B%24(id)"] {
        put(&cluster[0], &format!("app/{name}"), "1").await;
    }
    assert_eq!(
        env(&cluster, "app", "").await.stdout,
        "export A_0_='1'\nexport B_1_C='1'\nexport DB__CONN='1'\nexport X___ID_='1'\n"
    );
}

#[tokio::test]
async fn the_command_replaces_the_process() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/a", "1").await;
    let exit = env(&cluster, "app", "echo $PPID; exit 7").await;
    assert_eq!(
        (exit.status.code(), exit.stdout),
        (Some(7), format!("{}\n", std::process::id()))
    );
    // Rust programs ignore SIGPIPE, and the command must not inherit that.
    assert_eq!(
        env(&cluster, "app", "kill -PIPE $$").await.status.signal(),
        Some(13)
    );
    let address = cluster[0].http_address();
    for (program, code) in [("./absent", 127), ("./", 126)] {
        conclave_tests::tools::run(
            cluster.folder(),
            &["env", "app", "--addr", &address, "--", program],
            code,
        )
        .await;
    }
}

#[tokio::test]
async fn eval_sets_every_value_exactly_and_runs_none() {
    let cluster = Cluster::single().await;
    let values = [
        "x[$(echo >ran)]",
        "`echo >ran`",
        "'; echo >ran; '",
        "\\'\necho >ran\n\n",
        "\"!! * ~ ü\r\x1b\\",
        "''",
        "",
        "V0",
    ];
    let mut script = "typeset -i V0 V7; eval \"$1\"; printf '%s|'".to_owned();
    for (index, value) in values.iter().enumerate() {
        put(&cluster[0], &format!("app/v{index}"), value).await;
        script += &format!(" \"$V{index}\"");
    }
    let printed = env(&cluster, "app", "").await.stdout;
    for shell in shells() {
        let output = Command::new(shell)
            .args(["-c", &script, shell, &printed])
            .current_dir(cluster.folder())
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            values.join("|") + "|",
            "{shell}"
        );
        assert!(!cluster.folder().join("ran").exists(), "{shell}");
    }
}

#[tokio::test]
async fn names_that_steer_programs_need_allow() {
    let cluster = Cluster::single().await;
    let names = "ld/preload path bash_env env ifs ps1 ps4 prompt-command random optind seconds histcmd \
        node.options pythonpath https_proxy conclave/addr";
    for (folder, name) in names.split(' ').enumerate() {
        put(&cluster[0], &format!("{folder}/{name}"), "1").await;
        let exit = env(&cluster, &format!("{folder} --override --allow OTHER"), "").await;
        exit.assert_refused(&[name, "--allow"]);
        assert_eq!(exit.stdout, "");
    }
    put(&cluster[0], "1/node_env", "2").await;
    let allowed = env(&cluster, "1 --override --allow PATH", "").await;
    assert_eq!(allowed.stdout, "export NODE_ENV='2'\nexport PATH='1'\n");
}

#[tokio::test]
async fn after_an_error_nothing_is_printed_or_started() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "good/a", "1").await;
    put(&cluster[0], "twice/a-b", "1").await;
    let large = "x".repeat(128 << 10);
    for (folder, name, value, cause) in [
        ("twice", "a.b", "1", "twice/a-b"),
        ("digit", "1a", "1", "A to Z"),
        ("code", "a%3B%20id", "1", "A to Z"),
        ("letter", "%C3%9F", "1", "A to Z"),
        ("zero", "a", "a\0b", "NUL"),
        ("large", "a", &large, "128 KiB"),
    ] {
        put(&cluster[0], &format!("{folder}/{name}"), value).await;
        for script in ["", "echo started"] {
            let exit = env(&cluster, &format!("good {folder}"), script).await;
            exit.assert_refused(&[folder, cause]);
            assert_eq!((exit.status.code(), &*exit.stdout), (Some(65), ""));
        }
    }
    let empty = env(&cluster, "good absent", "").await;
    empty.assert_refused(&["absent/", "no keys"]);
    assert_eq!((empty.status.code(), &*empty.stdout), (Some(1), ""));
    assert_eq!(
        env(&cluster, "good absent --allow-empty", "echo $A")
            .await
            .stdout,
        "1\n"
    );
}

#[tokio::test]
async fn all_protected_names_are_reported_at_once_in_any_case() {
    let cluster = Cluster::single().await;
    for key in ["a/ENV", "a/GIT_SHA", "b/http_proxy"] {
        put(&cluster[0], key, "1").await;
    }
    for (line, allow) in [
        ("a b", "--allow ENV,GIT_SHA,HTTP_PROXY"),
        ("a b --keep-case", "--allow ENV,GIT_SHA,http_proxy"),
    ] {
        env(&cluster, line, "").await.assert_refused(&[allow]);
        let allowed = env(&cluster, &format!("{line} {allow} --override"), "").await;
        assert_eq!(allowed.stdout.lines().count(), 3, "{allowed:?}");
    }
}

#[tokio::test]
async fn a_changed_case_and_a_line_end_get_warnings_that_name_their_flags() {
    let cluster = Cluster::single().await;
    for (key, value) in [("a/TF_x", "1\r\n"), ("a/one", "1\n"), ("a/two", "1\n2\n")] {
        put(&cluster[0], key, value).await;
    }
    let plain = env(&cluster, "a", "").await;
    assert_eq!(
        plain.stdout,
        "export ONE='1\n'\nexport TF_X='1\r\n'\nexport TWO='1\n2\n'\n"
    );
    for warning in ["--keep-case: TF_x becomes TF_X\n", "--trim: ONE, TF_X\n"] {
        assert!(plain.stderr.contains(warning), "{plain:?}");
    }
    let exact = env(&cluster, "a --keep-case --trim", "").await;
    assert_eq!(
        (&*exact.stdout, &*exact.stderr),
        ("export TF_x='1'\nexport one='1'\nexport two='1\n2\n'\n", "")
    );
}
