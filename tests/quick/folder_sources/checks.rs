//! What `apply` verifies before it writes: the syntax of a directory's files, and `--check`.

use std::fs;
use std::path::Path;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::tools::executable;
use conclave_tests::{Cluster, wait_for};

use super::{assert_folder, conclave, save};

fn read(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.folder().join(name)).unwrap_or_default()
}

#[tokio::test]
async fn every_file_that_does_not_parse_is_named_and_nothing_is_written() {
    let cluster = Cluster::single().await;
    let broken = [
        ("a.json", &b"{\"a\": 1\n\"b\": 2}"[..]),
        ("b.YML", b"a: 1\nb: [1"),
        ("c.toml", b"a = 1\nb = word"),
        ("d.yaml", b"# a\n<<<<<<< HEAD\n- 1\n=======\n>>>>>>> b\n"),
        ("e.yaml", b"a: 1\nb: Z\xfcrich"),
    ];
    for (name, content) in broken {
        save(&cluster, &format!("d/sub/{name}"), content);
    }
    save(&cluster, "d/good.yml", "a: 1");
    for flags in ["", " --dry-run", " --source-folder sub"] {
        let exit = conclave(&cluster, &format!("apply d app{flags}"), 65).await;
        for (name, _) in broken {
            exit.assert_refused(&[name, "line 2"]);
        }
        exit.assert_refused(&["5 files", "--allow-invalid"]);
    }
    assert_folder(&cluster, "app/", "value", &[]).await;
}

#[tokio::test]
async fn a_template_needs_the_flag_only_when_it_changes() {
    let cluster = Cluster::single().await;
    save(&cluster, "d/a.yaml", "{{- if .On }}\na: 1\n{{- end }}");
    conclave(&cluster, "apply d app", 65).await;
    conclave(&cluster, "apply d app --allow-invalid", 0).await;
    save(&cluster, "d/b.yaml", "b: 1");
    conclave(&cluster, "apply d app", 0).await;
    save(&cluster, "d/a.yaml", "{{- if .On }}\na: 2\n{{- end }}");
    conclave(&cluster, "apply d app", 65).await;
}

#[tokio::test]
async fn what_real_programs_read_is_stored_and_doubts_get_a_warning() {
    let cluster = Cluster::single().await;
    for (name, content) in [
        ("tsconfig.json", "\u{feff}// Note\r\n{\"a\": 1,}"),
        ("stack.yml", "a: !Ref b\n---\nversion: @project.version@"),
        ("agent.toml", "port = ${PORT}"),
        ("page.yaml.j2", "{% if a %}"),
    ] {
        save(&cluster, &format!("d/{name}"), content);
    }
    let quiet = conclave(&cluster, "apply d app", 0).await;
    assert!(!quiet.stderr.contains("warning"), "{quiet:?}");
    save(&cluster, "d/twice.yml", "a: 1\na: 2");
    save(&cluster, "d/nginx.conf", "a;\n<<<<<<< HEAD\n");
    let warned = conclave(&cluster, "apply d app", 0).await;
    for place in ["twice.yml`: line 2", "nginx.conf`: line 2"] {
        assert!(warned.stderr.contains(place), "{warned:?}");
    }
}

#[tokio::test]
async fn a_whole_merge_conflict_is_refused_unless_a_document_quotes_it() {
    let cluster = Cluster::single().await;
    let conflict = b"a\r\n<<<<<<< HEAD\r\nZ\xfcrich\r\n=======\r\nBern\r\n>>>>>>> b\r\n";
    save(&cluster, "d/README.MD", conflict);
    let warned = conclave(&cluster, "apply d app", 0).await;
    assert!(warned.stderr.contains("README.MD`: line 2"), "{warned:?}");
    save(&cluster, "d/application.properties", conflict);
    save(&cluster, "d/hosts", "<<<<<<< a\n=======\nb\n>>>>>>> c");
    let refused = conclave(&cluster, "apply d app", 65).await;
    refused.assert_refused(&["application.properties`: line 2", "merge conflict"]);
    refused.assert_refused(&["hosts`: line 1", "merge conflict"]);
    refused.assert_refused(&["2 files", "--allow-invalid"]);
    conclave(&cluster, "get app/hosts", 1).await;
    conclave(&cluster, "apply d app --allow-invalid", 0).await;
}

#[tokio::test]
async fn a_key_that_the_check_cannot_see_is_not_written() {
    let cluster = Cluster::single().await;
    executable(&cluster.folder().join("check"), "exit 0");
    conclave(&cluster, "put app/a/b 1", 0).await;
    save(&cluster, "d/a", "2");
    let refused = conclave(&cluster, "apply d app --check ./check", 1).await;
    refused.assert_refused(&["nothing was changed", "`app/a` cannot be a file"]);
    assert_folder(&cluster, "app/", "value", &[("a/b", "1")]).await;
    conclave(&cluster, "apply d app --prune --check ./check", 0).await;
    assert_folder(&cluster, "app/", "value", &[("a", "2")]).await;
}

#[tokio::test]
async fn a_check_gets_the_whole_folder_in_a_private_directory_and_can_stop_the_write() {
    let cluster = Cluster::single().await;
    let script = r#"printf %s "$1" >path; ls -ld "$1" >mode; echo noise; cd "$1"
        grep -r '' . | sort >"$OLDPWD/seen"; ! grep -q bad sub/a"#;
    executable(&cluster.folder().join("check"), script);
    for put in ["app/kept 1", "app/live 1 --ttl 1h", "app/../../out 1"] {
        conclave(&cluster, &format!("put {put}"), 0).await;
    }
    save(&cluster, "d/sub/a", "bad");
    let refused = conclave(&cluster, "apply d app --check ./check", 1).await;
    refused.assert_refused(&["nothing was changed", "./check", "exit code 1"]);
    refused.assert_refused(&["skipped", "../../out"]);
    assert_eq!(refused.stdout, "");
    assert_eq!(read(&cluster, "seen"), "./kept:1\n./live:1\n./sub/a:bad\n");
    assert!(read(&cluster, "mode").starts_with("drwx------"));
    assert!(!Path::new(&read(&cluster, "path")).exists());
    conclave(&cluster, "apply d app --check ./check --dry-run", 1).await;
    conclave(&cluster, "apply d app --check ./absent", 1).await;
    conclave(&cluster, "get app/sub/a", 1).await;

    save(&cluster, "d/sub/a", "good");
    conclave(&cluster, "apply d app --prune --check ./check", 0).await;
    assert_eq!(read(&cluster, "seen"), "./live:1\n./sub/a:good\n");
    let stored = [("live", "1"), ("sub/a", "good")];
    assert_folder(&cluster, "app/", "value", &stored).await;
}

#[tokio::test]
async fn a_change_during_the_check_stops_the_write() {
    let cluster = Cluster::single().await;
    let program = conclave_tests::cluster::conclave();
    let script = format!("'{}' put app/other 2", program.display());
    executable(&cluster.folder().join("check"), &script);
    conclave(&cluster, "put app/other 1", 0).await;
    save(&cluster, "d/a", "1");
    let exit = conclave(&cluster, "apply d app --check ./check", 1).await;
    exit.assert_refused(&["nothing was changed", "app/other"]);
    assert_folder(&cluster, "app/", "value", &[("other", "2")]).await;
}

#[tokio::test]
async fn a_check_has_a_time_limit_and_leaves_no_process() {
    let cluster = Cluster::single().await;
    save(&cluster, "d/a", "1");
    let daemon = "setsid sh -c 'echo $$ >pid; exec sleep 100' &
        until [ -s pid ]; do sleep 0.02; done";
    executable(&cluster.folder().join("leaves"), daemon);
    conclave(&cluster, "apply d app --check ./leaves", 0).await;
    let process = format!("/proc/{}", read(&cluster, "pid").trim());
    wait_for("the daemon's end", RECOVERED_WITHIN, async || {
        let has_ended = !Path::new(&process).exists();
        has_ended.then_some(()).ok_or(process.clone())
    })
    .await;

    save(&cluster, "d/a", "2");
    executable(&cluster.folder().join("hangs"), "trap '' TERM; sleep 100");
    let line = "apply d app --check ./hangs --check-timeout 200ms";
    let exit = conclave(&cluster, line, 1).await;
    exit.assert_refused(&["killed after 200ms", "--check-timeout"]);
    assert_folder(&cluster, "app/", "value", &[("a", "1")]).await;
}
