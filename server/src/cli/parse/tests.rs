//! Tests of the command line, the variables and the configuration file.

use std::path::PathBuf;
use std::time::Duration;

use super::*;
use crate::config::FormationMode;
use crate::config::LogFormat;

fn run(arguments: &[&str]) -> Result<Config, ConfigError> {
    with_port(arguments, None)
}

fn compat_env(port: Option<&str>) -> CompatEnvironment {
    CompatEnvironment {
        port: port.map(str::to_owned),
        ..CompatEnvironment::default()
    }
}

fn with_port(arguments: &[&str], port: Option<&str>) -> Result<Config, ConfigError> {
    let all = std::iter::once("conclave").chain(arguments.iter().copied());
    match parse(all.map(OsString::from), &compat_env(port))? {
        Invocation::Run(config, _) => Ok(*config),
        other => panic!("{other:?}"),
    }
}

/// Writes a configuration file, and returns its path with the folder that holds it.
fn file(text: &str) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (folder, path)
}

fn shown(arguments: &[&str], port: Option<&str>) -> Result<String, ConfigError> {
    let all = ["conclave", "config"].iter().chain(arguments).copied();
    match parse(all.map(OsString::from), &compat_env(port))? {
        Invocation::Show(text) => Ok(text),
        other => panic!("{other:?}"),
    }
}

const WHOLE: &str = "id = \"n1\"\nhaddr = \"h:1\"\nraddr = \"r:2\"\njoin = [\"a:3\", \"b:4\"]\n\
                     join-timeout = \"5s\"\nhistory-age = \"2h\"\nhistory-revisions = 7\n\
                     data-dir = \"/from/file\"\nlog-format = \"json\"\n";

#[test]
fn a_file_sets_what_no_flag_does() {
    let (_folder, path) = file(WHOLE);
    let config = run(&["-c", &path]).unwrap();
    assert_eq!((&*config.name, config.name_given), ("n1", true));
    assert_eq!(config.http.to_string(), "h:1");
    assert_eq!(config.join.len(), 2);
    assert_eq!(config.join_timeout, Duration::from_secs(5));
    assert_eq!(config.history.age, Duration::from_secs(7_200));
    assert_eq!(config.history.revisions, 7);
    assert!(!config.history.uses_spare_disk);
    assert_eq!(config.log_format, LogFormat::Json);
    assert_eq!(config.data_dir, Some(PathBuf::from("/from/file")));

    let flags = ["-c", &path, "-haddr", "f:9", "-join", "c:5", "/from/flag"];
    let config = run(&flags).unwrap();
    assert_eq!(config.http.to_string(), "f:9");
    assert_eq!(config.join[0].to_string(), "c:5");
    assert_eq!(config.join.len(), 1, "a list replaces a list");
    assert_eq!(config.raft.to_string(), "r:2");
    assert_eq!(config.data_dir, Some(PathBuf::from("/from/flag")));
    let config = with_port(&["-config", &path], Some("3000")).unwrap();
    assert_eq!(config.http.port, 3000, "PORT overrides the file");
    assert_eq!(config.raft.to_string(), "r:2");
}

#[test]
fn the_printed_configuration_takes_the_same_snapshots() {
    let (_folder, path) = file(&shown(&["-id", "n1"], None).unwrap());
    let least = |flags: &[&str]| run(flags).unwrap().raft_options.restart_snapshot_log_bytes;
    assert_eq!(least(&["-c", &path]), least(&["-id", "n1"]));
    assert_eq!(least(&["-snapshot-log-bytes", "1MiB"]), 1 << 20);
}

#[test]
fn a_switch_of_the_file_can_be_taken_back() {
    let (_folder, path) = file("inmem = true\n");
    assert_eq!(run(&["-c", &path]).unwrap().data_dir, None);
    let config = run(&["-c", &path, "-inmem=false", "d"]).unwrap();
    assert_eq!(config.data_dir, Some(PathBuf::from("d")));
}

#[test]
fn an_error_in_a_file_names_the_line() {
    for (text, wanted) in [
        (
            "\nhaddr = \"nonsense\"",
            "node.toml:2: -haddr: address `nonsense`",
        ),
        ("haddr = \"0.0.0.0:1\"", "node.toml:1: -haddr 0.0.0.0:1"),
        (
            "join-timeout = \"soon\"",
            "node.toml:1: invalid value 'soon'",
        ),
        ("log-format = \"xml\"", "node.toml:1: invalid value 'xml'"),
        ("id = \"\"", "node.toml:1: "),
        (
            "\n\njoinn = []",
            "node.toml:3: unknown key `joinn`: did you mean `join`?",
        ),
        ("config = \"x\"", "node.toml:1: unknown key `config`"),
    ] {
        let (_folder, path) = file(text);
        let error = run(&["-c", &path]).unwrap_err();
        assert!(matches!(error, ConfigError::File(_)), "{error:?}");
        assert!(error.to_string().contains(wanted), "{text}: {error}");
    }
    let error = run(&["-c", "/nowhere/node.toml"]).unwrap_err().to_string();
    assert!(error.contains("/nowhere/node.toml"), "{error}");
    let (_folder, path) = file("haddr = \"nonsense\"");
    let config = run(&["-c", &path, "-haddr", "h:1"]).unwrap();
    assert_eq!(config.http.port, 1, "the overridden address is ignored");
}

#[test]
fn the_effective_configuration_can_be_fed_back() {
    let (_folder, path) = file(WHOLE);
    for (arguments, port) in [
        (vec!["-c", &*path, "-history-bytes", "5", "d"], None),
        (vec!["-inmem", "-id", "x"], Some("3000")),
        (vec![], None),
    ] {
        let first = shown(&arguments, port).unwrap();
        let (_other, fed) = file(&first);
        let second = shown(&["-c", &fed], None).unwrap();
        let values = |text: &str| -> Vec<String> {
            let lines = text
                .lines()
                .map(|line| line.split("  # ").next().unwrap_or(line));
            lines.map(str::to_owned).collect()
        };
        assert_eq!(values(&first), values(&second));
    }
}

#[test]
fn each_value_says_where_it_comes_from() {
    let (_folder, path) = file("haddr = \"h:1\"\n\njoin = [\"a:3\"]\n");
    let text = shown(&["-c", &path, "-raddr", "r:2", "dir"], None).unwrap();
    for line in [
        format!("haddr = \"h:1\"  # file {path}:1"),
        format!("join = [\"a:3\"]  # file {path}:3"),
        "raddr = \"r:2\"  # flag -raddr".to_owned(),
        "rlisten = \"r:2\"  # default".to_owned(),
        "# id = \"r:2\"  # default".to_owned(),
        "data-dir = \"dir\"  # flag DATA_DIR".to_owned(),
        "inmem = false  # default".to_owned(),
        "history-age = \"90d\"  # default".to_owned(),
    ] {
        assert!(
            text.lines().any(|one| one == line),
            "no `{line}` in\n{text}"
        );
    }
    let text = shown(&["-c", &path], Some("3000")).unwrap();
    assert!(
        text.contains("haddr = \"localhost:3000\"  # environment PORT"),
        "{text}"
    );
}

#[test]
fn commands_come_first_and_directories_of_their_names_are_paths() {
    let config = run(&["-id", "n", "./config"]).unwrap();
    assert_eq!(config.data_dir, Some(PathBuf::from("./config")));
    let error = run(&["-id", "n", "config"]).unwrap_err().to_string();
    assert!(error.contains("conclave config"), "{error}");
    let error = run(&["-data-dir", "a", "b"]).unwrap_err().to_string();
    assert!(error.contains("twice"), "{error}");
    for command in COMMANDS {
        let all = ["conclave", command, "-help"].map(OsString::from);
        let Ok(Invocation::Show(text)) = parse(all, &CompatEnvironment::default()) else {
            panic!("no help of {command}");
        };
        for word in [
            "Examples:",
            "Exit codes:",
            &format!("Usage: conclave {command} "),
        ] {
            assert!(text.contains(word), "{command}: {text}");
        }
    }
}

#[test]
fn a_first_word_that_is_a_command_never_starts_a_node() {
    let (_folder, path) = file("");
    for command in super::super::command_lines().1 {
        let name = command.get_name().trim_start_matches("conclave ");
        for line in [
            &["conclave", name][..],
            &["conclave", name, "-id", "n"],
            &["conclave", name, "-inmem=false"],
            &["conclave", name, "-secret", "file"],
            &["conclave", "-c", &path, name],
        ] {
            let parsed = parse(line.iter().map(OsString::from), &compat_env(None));
            assert!(!matches!(parsed, Ok(Invocation::Run(..))), "{line:?}");
        }
    }
}

#[test]
fn a_directory_may_follow_the_flags_of_a_node() {
    let (_folder, path) = file("");
    for line in [
        &["-c", &path, "data"][..],
        &["-c", &path, "./status"],
        &["-id", "n", "-haddr", "h:1", "-raddr", "h:2", "demo"],
    ] {
        assert_eq!(run(line).unwrap().data_dir, line.last().map(PathBuf::from));
    }
}

#[test]
fn a_lone_word_is_no_new_data_directory() {
    for word in ["serve", "node0", "stauts", "Cargo.toml", "größe", "-"] {
        let error = run(&[word]).unwrap_err().to_string();
        assert!(error.contains("is not a command"), "{error}");
        assert!(error.contains(&format!("./{word}")), "{error}");
    }
    let error = run(&["conclave_eyJhbGc"]).unwrap_err().to_string();
    assert!(!error.contains("eyJ"), "a token is not repeated: {error}");
    for line in ["./serve", "serve/", "-id n serve", "src", "."] {
        let words: Vec<_> = line.split(' ').collect();
        assert_eq!(
            run(&words).unwrap().data_dir,
            words.last().map(PathBuf::from)
        );
    }
}

#[test]
fn help_and_version_are_no_data_directories() {
    for (line, word) in [
        ("conclave help", "-haddr"),
        ("conclave help backup", "Usage: conclave backup"),
        ("conclave version", env!("CARGO_PKG_VERSION")),
    ] {
        let all = line.split_whitespace().map(OsString::from);
        match parse(all, &CompatEnvironment::default()) {
            Ok(Invocation::Show(text)) => assert!(text.contains(word), "{line}: {text}"),
            other => panic!("{line}: {other:?}"),
        }
    }
}

#[test]
fn the_tools_check_what_they_are_told() {
    let tool = |line: &str| {
        let all = line.split_whitespace().map(OsString::from);
        parse(all, &CompatEnvironment::default()).map_err(|error| error.to_string())
    };
    for line in [
        "conclave recover -data-dir a --out b",
        "conclave recover --data-dir a --dry-run",
        "conclave backup --from :11000 -out f",
        "conclave backup --data-dir a --out -",
        "conclave restore -in - -out d -id n",
        "conclave doctor --json d",
    ] {
        assert!(
            matches!(tool(line), Ok(Invocation::Tool(_))),
            "{line}: {:?}",
            tool(line)
        );
    }
    for (line, word) in [
        ("conclave recover --data-dir a", "--out"),
        ("conclave recover --out a", "--data-dir"),
        ("conclave backup --out f", "--from"),
        (
            "conclave backup --from :1 --data-dir d --out f",
            "cannot be used with",
        ),
        ("conclave backup --from :1 --out f --level fresh", "fresh"),
        ("conclave restore --in f", "--out"),
        (
            "conclave restore --in f --out d --haddr 0.0.0.0:1",
            "-hlisten",
        ),
        ("conclave restore --in f --out d --id \u{7}", "-id"),
        ("conclave config --nope", "nope"),
    ] {
        let error = tool(line).unwrap_err();
        assert!(error.contains(word), "{line}: {error}");
    }
}

#[test]
fn the_projects_flags_work_with_one_dash_and_two() {
    for dash in ["-", "--"] {
        let flag = |name: &str| format!("{dash}{name}");
        let config = run(&[
            &flag("id"),
            "node1",
            &flag("haddr"),
            "localhost:11001",
            &flag("raddr"),
            "localhost:12001",
            &flag("join"),
            ":11000",
            "/tmp/node1",
        ])
        .unwrap();
        assert_eq!(config.name, "node1");
        assert_eq!(config.http.to_string(), "localhost:11001");
        assert_eq!(config.join[0].to_string(), "localhost:11000");
        assert_eq!(config.data_dir.as_deref(), Some(Path::new("/tmp/node1")));
    }
}

#[test]
fn defaults_are_those_of_keyval() {
    let config = run(&[]).unwrap();
    assert_eq!(config.http.to_string(), "localhost:11000");
    assert_eq!(config.raft.to_string(), "localhost:12000");
    assert_eq!(
        (config.name.as_str(), config.name_given),
        ("localhost:12000", false)
    );
    assert_eq!(
        config.data_dir.unwrap(),
        PathBuf::from("data/localhost_12000")
    );
}

#[test]
fn only_discovery_has_a_default_environment() {
    let (_folder, path) = file(&shown(&[], None).unwrap());
    for (line, env, shown) in [
        (&[][..], "dev", ""),
        (&["-c", &path], "dev", ""),
        (&["-env", "dev"], "dev", "dev"),
        (&["-env", "prod"], "prod", "prod"),
    ] {
        let config = run(line).unwrap();
        assert_eq!((&*config.env, &*config.shown_env), (env, shown));
    }
}

#[test]
fn port_alone_sets_both_ports_as_consens_would() {
    let config = with_port(&[], Some("3000")).unwrap();
    assert_eq!(config.http.to_string(), "localhost:3000");
    assert_eq!(config.raft.to_string(), "localhost:13000");
    let high = with_port(&[], Some("60000")).unwrap();
    assert_eq!(high.raft.port, 50_000);
    let flag = with_port(&["-haddr", "localhost:9"], Some("3000")).unwrap();
    assert_eq!(flag.http.port, 9, "a flag wins over the environment");
}

fn with_compat_env(
    arguments: &[&str],
    compat_env: &CompatEnvironment,
) -> Result<Config, ConfigError> {
    let all = std::iter::once("conclave").chain(arguments.iter().copied());
    match parse(all.map(OsString::from), compat_env)? {
        Invocation::Run(config, _) => Ok(*config),
        other => panic!("{other:?}"),
    }
}

fn consens(cluster: &str, port: Option<&str>, join: Option<&str>) -> CompatEnvironment {
    CompatEnvironment {
        port: port.map(str::to_owned),
        cluster: Some(cluster.to_owned()),
        join: join.map(str::to_owned),
    }
}

#[test]
fn the_environment_of_consens_is_a_list_of_the_others() {
    let others = "http://localhost:4000,http://localhost:5000";
    let config = with_compat_env(&[], &consens(others, None, None)).unwrap();
    assert_eq!(config.http.to_string(), "localhost:3000");
    assert_eq!(config.raft.to_string(), "localhost:13000");
    let FormationMode::List(list) = &config.forming else {
        panic!("{:?}", config.forming);
    };
    let list: Vec<_> = list.iter().map(ToString::to_string).collect();
    assert_eq!(list, ["localhost:4000", "localhost:5000"]);

    let config = with_compat_env(&[], &consens(others, Some("6000"), Some("true"))).unwrap();
    assert_eq!(config.join[0].to_string(), "localhost:4000");
    assert_eq!((config.join.len(), config.http.port), (1, 6000));
    assert_eq!(config.forming, FormationMode::Alone);

    let config = with_compat_env(&["-j", ":9"], &consens(others, None, None)).unwrap();
    assert_eq!(config.join[0].port, 9, "a flag wins over the environment");
    for (compat_env, word) in [
        (consens(others, None, Some("perhaps")), "perhaps"),
        (consens("", None, Some("true")), "CLUSTER"),
        (consens("nonsense", None, None), "CLUSTER"),
    ] {
        let error = with_compat_env(&[], &compat_env).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }
}

#[test]
fn there_is_one_way_to_a_cluster() {
    let config = run(&["-cluster", "http://a:1,b:2/"]).unwrap();
    assert!(matches!(config.forming, FormationMode::List(list) if list.len() == 2));
    let config = run(&["-discover", "mdns", "-expect", "5", "-env", "x"]).unwrap();
    assert_eq!(config.forming, FormationMode::Discover { expect: 5 });
    for (arguments, word) in [
        (vec!["-cluster", "a:1", "-join", "b:1"], "-join"),
        (vec!["-cluster", "a:1", "-discover", "mdns"], "-discover"),
        (vec!["-join", "a:1", "-discover", "mdns"], "-discover"),
        (vec!["-cluster", "a"], "-cluster"),
        (vec!["-discover", "gossip"], "discover"),
        (vec!["-discover", "mdns", "-expect", "0"], "expect"),
        (vec!["-discover", "mdns", "-expect", "8"], "expect"),
        (vec!["-env", ""], "-env"),
    ] {
        let error = run(&arguments).unwrap_err().to_string();
        assert!(error.contains(word), "{arguments:?}: {error}");
    }
}

#[test]
fn bad_values_name_the_flag() {
    for (arguments, word) in [
        (vec!["-id", ""], "-id"),
        (vec!["-join", "localhost:11000"], "-join"),
        (vec!["-remove-dead-after", "1s"], "remove-dead-after"),
        (vec!["-nope"], "nope"),
        (vec!["--nope", "1"], "nope"),
        (vec!["a", "b"], "'b'"),
        (vec!["set", "a", "b"], "did you mean `conclave put`?"),
        (vec!["-a", ":1", "rm", "a"], "did you mean `conclave del`?"),
        (vec!["set", "-nope"], "nope"),
    ] {
        let error = run(&arguments).unwrap_err().to_string();
        assert!(error.contains(word), "{arguments:?}: {error}");
    }
    let error = with_port(&[], Some("x")).unwrap_err().to_string();
    assert!(error.contains("PORT"), "{error}");
}

#[test]
fn one_line_names_a_bad_value_and_the_flag_to_change() {
    for (flag, value, named) in [
        ("-haddr", "localhost", "-haddr"),
        ("-haddr", "localhost:notaport", "-haddr"),
        ("-raddr", "localhost:99999", "-raddr"),
        ("-haddr", "0.0.0.0:11000", "-hlisten"),
        ("-raddr", "0.0.0.0:12000", "-rlisten"),
        ("-join-timeout", "soon", "-join-timeout"),
        ("-snapshot-log-keep", "few", "-snapshot-log-keep"),
    ] {
        let error = run(&[flag, value]).unwrap_err().to_string();
        let has_both = |line: &str| line.contains(named) && line.contains(value);
        assert!(error.lines().any(has_both), "{flag} {value}: {error}");
    }
}

#[test]
fn an_unspecified_address_can_be_bound_with_the_listen_flag() {
    let config = run(&["-haddr", "n1:11000", "-hlisten", "0.0.0.0:11000"]).unwrap();
    assert_eq!(config.http_listen.to_string(), "0.0.0.0:11000");
    assert_eq!(config.http.to_string(), "n1:11000");
}

#[test]
fn help_is_no_error() {
    let names = ["-id", "-haddr", "-raddr", "-join", "-inmem", "DATA_DIR"];
    // `-h` is an overview, with only the main flags.
    for (flag, names) in [("-h", &names[..4]), ("-help", &names), ("--help", &names)] {
        let all = ["conclave", flag].map(OsString::from);
        let Ok(Invocation::Show(text)) = parse(all, &CompatEnvironment::default()) else {
            panic!("no help for {flag}");
        };
        for name in names {
            assert!(text.contains(name), "{flag}: no {name} in {text}");
        }
    }
}

fn tool_of(arguments: &[&str]) -> Result<Tool, ConfigError> {
    let all = std::iter::once("conclave").chain(arguments.iter().copied());
    match parse(all.map(OsString::from), &compat_env(None))? {
        Invocation::Tool(tool) => Ok(*tool),
        other => panic!("{other:?}"),
    }
}

#[test]
fn doctor_uses_the_given_address_or_refuses_it() {
    for (given, wanted) in [
        ("n1", "n1:11000"),
        ("[::1]", "[::1]:11000"),
        (":7", "localhost:7"),
        (" n1:7, n2:8", "n1:7"),
        ("http://n1:7/", "n1:7"),
    ] {
        let Tool::Doctor { selection, .. } = tool_of(&["doctor", "--addr", given]).unwrap() else {
            panic!("{given}");
        };
        assert_eq!(selection, NodeSelection::Address(wanted.parse().unwrap()));
    }
    for given in ["11001", "n1:x", "https://proxy", "proxy:80/store", ","] {
        let error = tool_of(&["doctor", "--addr", given]).unwrap_err();
        assert!(error.to_string().contains(given), "{error}");
    }
}

#[test]
fn the_address_may_stand_before_every_tool_that_takes_it() {
    for command in [
        &["backup", "--out", "file"][..],
        &["token", "revoke", "jobs", "-secret", "file"],
        &["token", "list"],
        &["doctor"],
    ] {
        for flag in [&["--addr", "far:7"][..], &["-a", "far:7"], &["-addr=far:7"]] {
            let tool = tool_of(&[flag, command].concat()).unwrap();
            assert!(format!("{tool:?}").contains("\"far"), "{tool:?}");
        }
    }
}

#[test]
fn only_a_node_with_a_disk_and_enough_memory_keeps_a_long_history() {
    for (memory, storage, is_long) in [
        ("448MiB", "data", true),
        ("447MiB", "data", false),
        ("8GiB", "-inmem", false),
    ] {
        let history = run(&["-memory-limit", memory, storage]).unwrap().history;
        assert_eq!(
            (history.revisions, history.uses_spare_disk),
            (100_000, is_long)
        );
    }
}

#[test]
fn only_a_node_with_room_and_the_default_snapshot_settings_keeps_an_extra_log() {
    for (flags, bytes) in [
        ("448MiB data", 1 << 30),
        ("448MiB -history-bytes 5MiB data", 5 << 20),
        ("448MiB -snapshot-log-keep 20000 data", 1 << 30),
        ("447MiB data", 0),
        ("8GiB -inmem", 0),
        ("8GiB -snapshot-log-keep 100 data", 0),
        ("8GiB -snapshot-log-bytes 1MiB data", 0),
    ] {
        let words = Vec::from_iter(["-memory-limit"].into_iter().chain(flags.split(' ')));
        let options = run(&words).unwrap().raft_options;
        assert_eq!(options.extra_log_bytes, bytes, "{flags}");
    }
}
