//! Flags, variables and files as compose, Helm and Windows produce them, and what `doctor` finds in
//! them.

use std::fs;
use std::process::Command;

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::cluster::run::run_node;
use conclave_tests::http::encodings::utf16;
use conclave_tests::report::skipped;
use conclave_tests::tools::{DONE_WITHIN, run};
use tempfile::TempDir;

#[tokio::test]
async fn an_empty_variable_is_unset_and_a_wrong_one_is_shown() {
    let help = run_node(&["--help"], &[], DONE_WITHIN).await.stdout;
    let words = help
        .split([' ', '=', ']'])
        .filter(|word| word.starts_with("CONCLAVE_"));
    let empty: Vec<_> = words.map(|name| (name, "")).collect();
    assert!(empty.len() > 20, "{help}");
    let unset = run_node(&["config"], &[], DONE_WITHIN).await;
    assert_eq!(
        run_node(&["config"], &empty, DONE_WITHIN).await.stdout,
        unset.stdout
    );
    let wrong = run_node(&["config"], &[("CONCLAVE_EXPECT", "3\r\n")], DONE_WITHIN).await;
    wrong.assert_refused(&["CONCLAVE_EXPECT", "3\\r\\n"]);
    let wrong = run_node(&["config"], &[("CONCLAVE_HADDR", "a:1\r")], DONE_WITHIN).await;
    wrong.assert_refused(&["-haddr", "a:1\\r"]);
}

#[tokio::test]
async fn a_file_from_windows_with_units_is_read() {
    let folder = TempDir::new().unwrap();
    let lines = [
        "id = \"é\"",
        "history-age = \"7d\"",
        "history-bytes = \"64MiB\"",
        "snapshot-log-bytes = 7",
    ];
    let text = format!("\u{feff}{}\r\n", lines.join("\r\n"));
    for bytes in [
        utf16(&text, u16::to_le_bytes),
        utf16(&text, u16::to_be_bytes),
        text.into(),
    ] {
        fs::write(folder.path().join("n.toml"), bytes).unwrap();
        let shown = run(folder.path(), &["config", "-c", "n.toml"], 0)
            .await
            .stdout;
        assert!(lines.iter().all(|line| shown.contains(line)), "{shown}");
    }
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-disk-reserve-bytes", "64M"])
        .start()
        .await;
    assert_eq!(
        cluster[0].status().await["disk"]["reserve_bytes"],
        64_000_000
    );
}

#[tokio::test]
async fn a_node_skips_its_own_address_in_the_join_list() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let (first, second) = (cluster[0].http_address(), cluster[1].http_address());
    run(
        cluster.folder(),
        &["-haddr", &first, "-join", &first, "empty"],
        64,
    )
    .await;
    cluster[0].start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster[0].stop().await;
    for (node, list) in [(0, first.clone()), (1, format!("{second},{first}"))] {
        let usual = cluster[node].usual_args();
        cluster[node].set_args(usual);
        cluster[node].add_args(["-join", &list]);
        cluster[node].start().await;
    }
    assert_eq!(cluster[1].get("/api/keys/a").await.text(), "1");
}

/// Runs a script in its own network namespace, because `doctor` sends multicast packets.
fn isolated(script: &str) -> String {
    let folder = TempDir::new().expect("a temporary folder");
    let script = format!("ip link set lo up || exit; {script}");
    let mut unshare = Command::new("unshare");
    unshare.args(["-rnpf", "--mount-proc"]);
    unshare.args(["timeout", "-k5", "100", "bash", "-c", &script]);
    let output = unshare
        .env("C", conclave())
        .current_dir(folder.path())
        .output();
    output
        .map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
        .unwrap_or_default()
}

#[test]
fn doctor_finds_ports_that_are_shared_mixed_up_or_closed() {
    if isolated("echo works").is_empty() {
        return skipped("doctor's checks of ports need a network namespace");
    }
    for (flags, is_shared) in [
        ("-raddr :11000", true),
        ("-hlisten 0.0.0.0:12000", true),
        ("-raddr 127.0.0.2:11000", false),
    ] {
        let report = isolated(&format!("\"$C\" doctor {flags}"));
        assert_eq!(report.contains("FAIL  port"), is_shared, "{report}");
    }
    let report = isolated(
        r#""$C" -id a -rlisten :12005 a >log 2>&1 & trap 'kill $!' EXIT
        curl -sf --retry 60 --retry-delay 1 --retry-all-errors localhost:11000/readyz
        "$C" doctor -haddr :11001 -raddr :12001 -cluster :11000,:12005"#,
    );
    assert!(report.contains("FAIL  member localhost:12005"), "{report}");
    assert!(
        report.contains("localhost:12000 is unreachable"),
        "{report}"
    );
    assert!(!report.contains("MTU"), "{report}");
}

#[test]
fn doctor_judges_a_running_node_only_by_its_own_settings() {
    if isolated("echo works").is_empty() {
        return skipped("doctor's checks of ports need a network namespace");
    }
    let output = isolated(
        r#"conclave() { "$C" "$@"; }; mkdir backups home; conclave secret create secret >log 2>&1
        "$C" -id a -raddr :12005 -secret secret -backup-dir backups a >log 2>&1 & trap 'kill $!' EXIT
        conclave ready --wait 60s -secret secret >/dev/null; cd home
        for flags in '' '-secret ../secret' ../a '-haddr :11000' '--addr :11001'; do
            conclave doctor $flags; echo ===
        done
        eval "$(conclave doctor | cut -s -d'`' -f2)""#,
    );
    let reports: Vec<_> = output.split("===").collect();
    let [bare, secret, directory, address, down, advised] = reports[..] else {
        panic!("{output}");
    };
    for untrue in ["stop the process", "schedule", "anyone who", "not exist"] {
        assert!(!output.contains(untrue), "{untrue}: {output}");
    }
    for report in [bare, secret, directory, address] {
        assert!(report.contains("conclave doctor -id a"), "{report}");
        assert_eq!(
            report.contains("disk sync"),
            report == directory,
            "{report}"
        );
    }
    assert!(!secret.contains("FAIL"), "{secret}");
    assert!(directory.contains("other values for -raddr"), "{directory}");
    assert!(down.contains("FAIL  node localhost:11001"), "{down}");
    assert_eq!(advised.matches("`a` itself").count(), 2, "{advised}");
}

#[tokio::test]
async fn a_low_limit_of_open_files_gets_a_warning() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let script = cluster.folder().join("limited");
    let server = conclave();
    let text = format!(
        "#!/bin/sh\nulimit -n 1024\nexec '{}' \"$@\"\n",
        server.display()
    );
    // Another thread's child could inherit a descriptor that writes the script, and block its start.
    let write = format!(
        "cat > '{0}' <<'END'\n{text}END\nchmod +x '{0}'",
        script.display()
    );
    let written = Command::new("sh").args(["-c", &write]).status();
    assert!(written.unwrap().success());
    cluster[0].set_binary(Some(&script));
    cluster[0].start().await;
    cluster[0]
        .wait_logs(&["WARN", "the limit of open files is only 1024"])
        .await;
}
