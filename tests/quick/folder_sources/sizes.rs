//! A file that would fill the memory gets a clear refusal.

use std::fs;
use std::process::Command;

use conclave_tests::cluster::conclave;

/// The source is read before any node is contacted.
fn assert_refused_within_1_gb(name: &str, content: &str, cause: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join(name);
    fs::write(&path, content).expect("a new file");
    let script = r#"ulimit -v 1000000 && exec "$0" apply "$1" app --addr "$2""#;
    let unused = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = unused.local_addr().expect("an address").to_string();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .arg(conclave())
        .arg(path)
        .arg(address);
    let output = shell.output().expect("a shell");
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(65), "{message}");
    assert!(
        message.contains(name) && message.contains(cause),
        "{message}"
    );
}

#[test]
fn aliases_that_multiply_are_refused() {
    for pair in ["[@, @]", "{a: @, b: @}", "{a: {<<: @}, b: {<<: @}}"] {
        let mut text = "n0: &n0 {}\n".to_owned();
        for level in 1..50 {
            let value = pair.replace('@', &format!("*n{}", level - 1));
            text += &format!("n{level}: &n{level} {value}\n");
        }
        assert_refused_within_1_gb("a.yaml", &text, "each alias counts");
    }
}

#[test]
fn a_json_list_of_ten_million_items_is_refused() {
    let text = format!(r#"{{"a":[{}1]}}"#, "1,".repeat(10_000_000));
    assert_refused_within_1_gb("a.json", &text, "1 MiB");
}

#[test]
fn a_toml_list_of_ten_million_items_is_refused() {
    let text = format!("a = [{}]", "1,".repeat(10_000_000));
    assert_refused_within_1_gb("a.toml", &text, "1 MiB");
}

#[test]
fn a_file_whose_tree_does_not_fit_is_refused() {
    let line = |number| format!("n{number}{} = 1\n", ".a".repeat(50));
    let text: String = (0..20_000).map(line).collect();
    assert_refused_within_1_gb("a.toml", &text, "memory");
    assert_refused_within_1_gb("a.env", &"A=\n".repeat(3_000_000), "memory");
}
