//! `conclave login` for machines: jobs of an imitated GitHub and GitLab, the stored token, and `--keep`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;

use conclave_tests::api::login::{
    GITHUB_RULES, GITLAB_RULES, cluster_with_rules, github_job, gitlab_job,
};
use conclave_tests::cluster::conclave;
use conclave_tests::identity_provider::ImitatedProvider;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{DONE_WITHIN, run, text};
use conclave_tests::{Cluster, Request, wait_for};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

/// A node with `-login`, and the home folder of a job that has no credentials for it.
struct JobMachine {
    provider: ImitatedProvider,
    cluster: Cluster,
    home: TempDir,
}

impl JobMachine {
    async fn start(rules: &str) -> Self {
        let provider = ImitatedProvider::start().await;
        let job = provider.claims(github_job(json!({})));
        provider.script().job = job;
        let cluster = cluster_with_rules(&provider, rules, 1).await;
        let home = TempDir::new().expect("a folder");
        let secret = text(
            &secret_at(&cluster[0].http_address())
                .expect("a secret")
                .file,
        );
        let authority = run(home.path(), &["secret", "certificate", &secret], 0).await;
        fs::write(home.path().join("ca.pem"), authority.stdout).expect("a file");
        Self {
            provider,
            cluster,
            home,
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(conclave());
        command
            .args(line.split(' '))
            .env_clear()
            .env("HOME", self.home.path())
            .env("CONCLAVE_ADDR", self.cluster[0].http_address())
            .env("CONCLAVE_CACERT", self.file("ca.pem"))
            .envs(self.provider.github_variables())
            .current_dir(self.home.path())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    async fn run(&self, line: &str, code: i32) -> String {
        output_of(&mut self.command(line), code).await
    }

    /// Waits until the text of a file satisfies `condition`, and returns it.
    async fn wait_for_file(&self, name: &str, condition: impl Fn(&str) -> bool) -> String {
        wait_for(name, DONE_WITHIN, async || {
            let text = fs::read_to_string(self.file(name)).unwrap_or_default();
            condition(&text).then(|| text.clone()).ok_or(text)
        })
        .await
    }
}

/// Checks the exit code, and returns standard output followed by standard error.
async fn output_of(command: &mut Command, code: i32) -> String {
    let output = timeout(DONE_WITHIN, command.output()).await;
    let output = output.expect("an exit").expect("a start");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(code), "{command:?}: {text}");
    text
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

#[tokio::test]
async fn a_github_job_logs_in_and_its_token_serves_only_the_same_address() {
    let job = JobMachine::start(GITHUB_RULES).await;
    assert_has(&job.run("put app/a 1", 77).await, "conclave login");
    let message = job.run("login --github kv", 0).await;
    assert_has(&message, "logged in as ci--");
    let stored = fs::read_dir(job.file(".config/conclave/tokens")).unwrap();
    let [stored] = Vec::from_iter(stored.flatten()).try_into().unwrap();
    assert_eq!(
        stored.metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
    let token = fs::read_to_string(stored.path()).unwrap();
    assert!(!message.contains(token.trim()));

    job.run("put app/a 1", 0).await;
    job.run("put other 1", 77).await;
    assert_has(&job.run("whoami", 0).await, "write:app/");
    let address = job.cluster[0].http_address();
    job.run(&format!("put app/a 2 --addr https://{address}"), 77)
        .await;
    let reader = secret_at(&address).unwrap().token("create reader read:");
    fs::write(job.file("reader"), reader).unwrap();
    job.run("put app/a 2 --token reader", 77).await;

    job.run("logout", 0).await;
    job.run("put app/a 2", 77).await;
    assert_has(&job.run("logout", 0).await, "no token is stored");
}

#[tokio::test]
async fn a_github_job_learns_why_it_gets_no_token() {
    let job = JobMachine::start(GITHUB_RULES).await;
    for (credential, code, reason) in [
        ("", 64, "id-token: write"),
        ("old", 77, "GitHub gave no JWT"),
    ] {
        let mut login = job.command("login --github kv");
        login.env("ACTIONS_ID_TOKEN_REQUEST_TOKEN", credential);
        assert_has(&output_of(&mut login, code).await, reason);
    }
    assert_has(
        &job.run("login --github kv&a=b", 77).await,
        "another audience",
    );
    job.provider.script().job["event_name"] = json!("pull_request_target");
    assert_has(&job.run("login --github kv", 77).await, "no rule");
    assert_has(
        &job.run("login", 77).await,
        "no identity provider for people",
    );
    assert_has(&job.run("logout", 0).await, "no token is stored");
}

#[tokio::test]
async fn a_gitlab_job_gives_its_jwt_in_a_file_or_on_standard_input() {
    let job = JobMachine::start(GITLAB_RULES).await;
    let jwt = job.provider.jwt(gitlab_job(json!({})));
    fs::write(job.file("jwt"), format!("\u{feff}{jwt}\r\n")).unwrap();
    job.run("login --jwt jwt --out token", 0).await;
    job.run("lock release/a --token token -- /bin/sh -c :", 0)
        .await;

    let mut login = job.command("login --jwt - --out -");
    login.stdin(fs::File::open(job.file("jwt")).unwrap());
    let printed = output_of(&mut login, 0).await;
    let request = Request::get("/api/whoami").token(printed.lines().next().unwrap());
    job.cluster[0].send(&request).await.expect_status(200);
    assert!(!job.file(".config").exists());

    for (flags, code, reason) in [
        (format!("--jwt {jwt}").as_str(), 64, "not the JWT"),
        ("--jwt missing", 66, "missing"),
        ("--jwt ca.pem", 65, "must contain one JWT"),
        ("--jwt -", 65, "must contain one JWT"),
        ("--jwt - --keep", 64, "must be files"),
        ("--jwt jwt --out - --keep", 64, "must be files"),
        ("--jwt jwt --out missing/token", 73, "missing/token"),
    ] {
        let message = job.run(&format!("login {flags}"), code).await;
        assert_has(&message, reason);
        assert!(!message.contains(&jwt));
    }
}

#[tokio::test]
async fn keep_outlasts_an_outage_and_ends_with_a_lasting_refusal() {
    let mut job = JobMachine::start(&GITHUB_RULES.replace("ISSUER", "ISSUER\nttl = '2s'")).await;
    let mut keep = job.command("login --github kv --out token --keep --timeout 4s");
    keep.stderr(fs::File::create(job.file("log")).unwrap());
    let mut keeper = keep.spawn().unwrap();
    job.wait_for_file("token", |it| !it.is_empty()).await;

    // A failed renewal takes longer than the token lasts.
    job.cluster[0].stop().await;
    job.wait_for_file("log", |it| it.contains("cannot renew"))
        .await;
    let expired = fs::read_to_string(job.file("token")).unwrap();
    job.cluster[0].start().await;
    job.wait_for_file("token", |it| it != expired).await;

    job.provider.script().job["repository_id"] = json!("1");
    let exit = timeout(DONE_WITHIN, keeper.wait()).await.expect("an exit");
    assert_eq!(exit.unwrap().code(), Some(77));
    assert_has(&fs::read_to_string(job.file("log")).unwrap(), "no rule");
}
