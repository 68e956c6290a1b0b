//! Another client writes between a command's plan and its transaction.

use conclave_tests::api::leases::{HOUR_MS, grant};
use conclave_tests::cluster::run::Exit;
use conclave_tests::tools::run;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OnceCell;

use super::FolderShell;

/// Runs `line` through a proxy, which runs `other` before it passes on the first write.
async fn overtaken(shell: &FolderShell, line: &str, other: &str, status: i32) -> Exit {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let line = format!(
        "--addr {} {line}",
        listener.local_addr().expect("an address")
    );
    let other_exit = OnceCell::new();
    let serve = async |mut client: TcpStream| {
        let mut node = TcpStream::connect(shell.cluster[0].http_address())
            .await
            .expect("a node");
        let ((mut requests, mut to_client), (mut responses, mut to_node)) =
            (client.split(), node.split());
        let forward = async {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(bytes @ 1..) = requests.read(&mut buffer).await {
                let text = String::from_utf8_lossy(&buffer[..bytes]);
                if text.starts_with("POST ") && !text.contains("dry_run") {
                    other_exit.get_or_init(|| shell.run(other, 0)).await;
                }
                drop(to_node.write_all(&buffer[..bytes]).await);
            }
        };
        drop(tokio::join!(
            forward,
            tokio::io::copy(&mut responses, &mut to_client)
        ));
    };
    let clients = futures::stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    let proxy = futures::StreamExt::for_each_concurrent(clients, None, |(client, _)| serve(client));
    let args = Vec::from_iter(line.split(' '));
    let exit = tokio::select! {
        exit = run(shell.directory.path(), &args, status) => exit,
        () = proxy => panic!("the proxy has ended"),
    };
    assert!(other_exit.initialized(), "{exit:?}");
    exit
}

async fn with_sources() -> FolderShell {
    let shell = FolderShell::start(&[]).await;
    shell.file("base.env", "a=0\nb=0");
    shell.file("one.env", "a=1\nb=0");
    shell.file("two.env", "a=0\nb=2");
    shell.run("apply base.env p", 0).await;
    shell
}

#[tokio::test]
async fn of_two_applies_the_later_one_writes_nothing_and_names_its_id() {
    let shell = with_sources().await;
    let line = "apply one.env p --prune --id job";
    let exit = overtaken(&shell, line, "apply two.env p --prune", 1).await;
    exit.assert_refused(&["`p/b`", "a new --id in place of `job`"]);
    assert_eq!(shell.keys().await, "p/a=0 p/b=2");
    shell.refuses(line, 1, "a new --id").await;
    let exit = overtaken(
        &shell,
        "rollback p --to 0 --allow-empty --id back",
        "put p/a 3",
        1,
    )
    .await;
    assert!(exit.stderr.contains("in place of `back`"), "{exit:?}");
}

#[tokio::test]
async fn a_new_key_fails_a_pruning_apply_and_its_repetition() {
    let shell = with_sources().await;
    shell.many_large(9);
    for source in ["one.env", "many.json"] {
        let line = format!("apply {source} p --prune --parts --id {source}");
        let exit = overtaken(&shell, &line, &format!("put p/{source} 1"), 1).await;
        let cause = format!("was written, but another client changed `p/{source}`");
        assert!(exit.stderr.contains(&cause), "{exit:?}");
        shell.refuses(&line, 64, "a new --id").await;
    }
}

#[tokio::test]
async fn skipped_keys_and_equal_values_are_no_clash() {
    let shell = with_sources().await;
    let rollback = format!("rollback p --to {}", shell.revision().await);
    let lease = grant(&shell.cluster[0], HOUR_MS).await;
    let leased = format!("put p/live 1 --lease {lease}");
    for other in ["put p/b 0", &leased, "put px 1"] {
        overtaken(&shell, "apply one.env p --prune", other, 0).await;
        overtaken(&shell, &rollback, other, 0).await;
    }
    shell.put("p/c?ttl=1h", "0").await;
    overtaken(&shell, "apply one.env p --prune", "del p/c", 0).await;
}

#[tokio::test]
async fn an_equal_key_that_gets_a_ttl_fails_a_pruning_apply() {
    let shell = with_sources().await;
    let exit = overtaken(&shell, "apply one.env p --prune", "put p/b 0 --ttl 1h", 1).await;
    assert!(exit.stderr.contains("changed `p/b`"), "{exit:?}");
}

#[tokio::test]
async fn an_overtaken_run_that_succeeded_can_be_repeated() {
    let shell = with_sources().await;
    for (line, other) in [
        ("apply one.env p --id apply", "put p/b 5"),
        ("cp -r p q --id copy", "put p/b 6"),
        ("mv -r p r --id move", "put p/c 7"),
    ] {
        overtaken(&shell, line, other, 0).await;
        assert_eq!(shell.json(line).await["replayed"], true, "{line}");
    }
}
