//! `conclave-adapter JOB NAME ID`: does a job with the client crate, for the table in `tests/faults/clients`.
//!
//! `tests/faults/clients/adapter.rs` describes the output. This file also compiles with released
//! versions of the crate.

use std::collections::BTreeMap;
use std::io::{Write as _, stderr, stdout};
use std::process::ExitCode;
use std::time::Duration;
use std::{env, fs};

use conclave_client::{Availability, Conclave, Held, Record, Result, StreamExt as _, Update};

const TTL: Duration = Duration::from_secs(10);
const STEP: Duration = Duration::from_millis(500);

fn argument(index: usize) -> String {
    env::args().nth(index).expect("JOB, NAME and ID")
}

fn say(text: &str) {
    let line = format!("{} {text}\n", argument(3));
    stdout().write_all(line.as_bytes()).expect("an open output");
}

fn report(availability: Availability) {
    let line: &[u8] = match availability {
        Availability::Away => b"warning: the cluster is away\n",
        Availability::Back => b"the cluster is back\n",
    };
    stderr().write_all(line).expect("an open output");
}

fn file_in(variable: &str) -> Option<String> {
    fs::read_to_string(env::var_os(variable)?).ok()
}

fn connect() -> Result<Conclave> {
    let builder = Conclave::builder(&env::var("CONCLAVE_ADDR").expect("addresses"));
    let token = || file_in("CONCLAVE_TOKEN_FILE");
    match (token(), file_in("CONCLAVE_CACERT")) {
        (Some(first), Some(pem)) => builder.certificates(pem).token(&first).token_source(token),
        _ => builder,
    }
    .build()
}

/// Listens at once, and completes with the exit code that the signal asks for.
#[cfg(unix)]
fn stop_request() -> impl Future<Output = u8> {
    use tokio::signal::unix::{SignalKind, signal};

    let kinds = [SignalKind::terminate(), SignalKind::user_defined2()];
    let [mut stop, mut failure] = kinds.map(|kind| signal(kind).expect("a signal handler"));
    async move {
        tokio::select! {
            _ = stop.recv() => 0,
            _ = failure.recv() => 3,
        }
    }
}

#[cfg(not(unix))]
fn stop_request() -> impl Future<Output = u8> {
    std::future::pending()
}

fn show(prefix: &str, revision: u64, records: &BTreeMap<String, Record>) {
    let mut line = format!("state {revision} {}", records.len());
    for (key, record) in records {
        let name = &key[prefix.len()..];
        if !name.starts_with('f') {
            line += &format!(" {name}=");
            line.extend(record.value.iter().map(|byte| format!("{byte:02x}")));
        }
    }
    say(&line);
}

async fn follow(cluster: &Conclave, prefix: &str) -> Result<u8> {
    let watch = cluster.watch(prefix).with_state().with_progress();
    let mut updates = watch.wait_for_cluster().on_outage(report);
    let (mut records, mut has_changed) = (BTreeMap::new(), false);
    loop {
        match updates.next().await.expect("only an error ends a watch")? {
            Update::Reset(state) => {
                let entries = state.records.into_iter().map(|it| (it.key.clone(), it));
                (records, has_changed) = (entries.collect(), true);
            }
            Update::Change(change) => {
                match change.record {
                    Some(record) => records.insert(change.key, record),
                    None => records.remove(&change.key),
                };
                has_changed = true;
            }
            Update::Progress(revision) if has_changed => {
                show(prefix, revision, &records);
                has_changed = false;
            }
            _ => {}
        }
    }
}

async fn work(held: &Held, key: &str) -> ! {
    loop {
        match held.put(key, held.token().to_string()).send().await {
            Ok(_) => say("wrote"),
            Err(error) if matches!(error.status(), Some(412 | 423)) => say("refused"),
            Err(_) => {}
        }
        tokio::time::sleep(STEP).await;
    }
}

async fn lead(cluster: &Conclave, name: &str) -> Result<u8> {
    let mut stop = Box::pin(stop_request());
    loop {
        let owner = format!("rust:{}", std::process::id());
        let request = cluster.lock(name).ttl(TTL).owner(&owner);
        let request = request.wait_for_cluster().on_outage(report);
        let cancelled = async {
            (&mut stop).await;
        };
        let Some(held) = Box::pin(request.acquire_unless(cancelled)).await? else {
            return Ok(0);
        };
        say(&format!("leading {}", held.token()));
        let code = tokio::select! {
            _ = Box::pin(work(&held, name)) => None,
            () = held.expiring(TTL / 3) => None,
            code = &mut stop => Some(code),
        };
        if code.is_some() {
            tokio::time::sleep(2 * STEP).await;
        }
        say("stopped");
        drop(Box::pin(held.release()).await);
        if let Some(code) = code {
            return Ok(code);
        }
    }
}

async fn run() -> Result<u8> {
    let (cluster, name) = (connect()?, argument(2));
    if argument(1) == "lead" {
        return Box::pin(lead(&cluster, &name)).await;
    }
    tokio::select! {
        code = stop_request() => Ok(code),
        ended = Box::pin(follow(&cluster, &name)) => ended,
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    ExitCode::from(run().await.unwrap_or_else(|error| {
        say(&format!("error {error} {error:?}"));
        1
    }))
}
