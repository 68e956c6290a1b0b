//! The keys and values that `apply` reads from YAML, INI, `.properties` and JSON with comments.

use std::fs;

use conclave_tests::Cluster;

use crate::commands::Printed::{Exact, Numbers};
use crate::commands::Shell;
use crate::recording::RecordedFacts;

const YAML: &[u8] = br#"# comment
base: &base
  host: east
  port: 5432
db:
  <<: *base
  host: west
as-written: {country: no, ratio: 1.10, mode: 0755}
list: [1, x, {a: true}]
quoted: "a\tb # c"
literal: |
  two
  lines
folded: >-
  one
  line
nothing:
"#;

const INI: &[u8] = br#"; comment
top = 1
[DEFAULT]
phone = +4930
[db]
Port = 5432
colon: two words
path = "C:\temp"
wait = 5 ; seconds
hosts = east
  west
empty =
"#;

const PROPERTIES: &[u8] = br#"! comment
db.host = east
db.host = west
colon: two words
space separated
quoted="kept"
escaped\ name=\u00fc\t\\
continued=one, \
    two
empty
"#;

const FILES: &[(&str, &[u8])] = &[
    ("a.yaml", YAML),
    ("windows.yml", b"\xef\xbb\xbfa: 1\r\nb: 2\r\n"),
    ("utf-16.yaml", b"\xff\xfea\0:\0 \0\xfc\0\n\0"),
    ("unnamed", b"db:\n  host: east\n"),
    ("documents.yaml", b"a: 1\n---\nb: 2\n"),
    ("repeated.yaml", b"a: 1\na: 2\n"),
    ("tagged.yaml", b"a: !vault x\n"),
    ("a.ini", INI),
    ("a.cnf", b"[mysqld]\nsocket = /run/mysqld.sock\n"),
    ("toml.conf", b"[db]\nphone = +4930 # comment\n"),
    ("toml.ini", b"[db]\nhosts = [\"a\", \"b\"] # comment\n"),
    ("repeated.ini", b"[db]\na = x\na = y\n"),
    ("a.properties", PROPERTIES),
    ("latin-1.properties", b"city=Z\xfcrich\n"),
    ("quoted.properties", b"A=\"x\"\n"),
    (
        "comments.json",
        b"{// line\n\"a\": [1, 2,], /* block */ \"b\": \"c//d\",}",
    ),
    ("directory/kept", b"1"),
    ("directory/.DS_Store", b"left out"),
    ("directory/._kept", b"left out"),
    ("directory/Thumbs.db", b"left out"),
    ("directory/desktop.ini", b"left out"),
];

/// Each source with its flags.
const SOURCES: &[&str] = &[
    "a.yaml",
    "windows.yml",
    "utf-16.yaml",
    "unnamed",
    "unnamed --format yaml",
    "documents.yaml",
    "repeated.yaml",
    "tagged.yaml",
    "a.ini",
    "a.cnf",
    "toml.conf",
    "toml.conf --format ini",
    "toml.ini",
    "repeated.ini",
    "a.properties",
    "latin-1.properties",
    "quoted.properties",
    "quoted.properties --format env",
    "unnamed --format properties",
    "comments.json",
    "directory",
];

/// Applies each source to an empty folder, and compares the folder with it.
pub(crate) async fn facts() -> RecordedFacts {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (name, bytes) in FILES {
        let path = cluster.folder().join(name);
        fs::create_dir_all(path.with_file_name("")).expect("a folder");
        fs::write(path, bytes).expect("a file");
    }
    let mut shell = Shell::new(cluster.folder(), node);
    shell.address = Some(node.http_address());
    for source in SOURCES {
        let apply = format!("apply {source} app");
        let diff = format!("diff app --source {source}");
        shell.record(&[(&apply, Numbers), (&diff, Exact)]).await;
        // The output of `apply` names every key, so a further key is a difference too.
        let page = node.get("/api/keys").await.expect_status(200).json();
        let keys = page["keys"].as_array().expect("keys").iter();
        let values = keys.map(|it| (it["key"].as_str().expect("a key"), it["value"].clone()));
        shell
            .facts
            .insert(format!("the values of {source}"), values.collect());
        shell.run("del --prefix app/").await;
    }
    shell.facts
}
