//! The commands in a cluster that keeps data format 5.

use conclave_tests::Cluster;

use super::{cells, command};

#[tokio::test]
async fn the_commands_name_the_member_that_holds_the_switch_back() {
    let builder = Cluster::builder().nodes(1).args(&["-keep-format"]);
    let cluster = builder.start().await;
    let holder = format!("`{}` (runs with -keep-format)", cluster[0].name());
    for line in [
        "incr n",
        "lock l --limit 2 -- echo granted",
        "lock l --shared --wait 1h -- echo granted",
        "quota set a 1MiB",
        "erase-history --yes",
    ] {
        let exit = command(&cluster, line, 77).await;
        assert!(
            exit.stdout.is_empty() && exit.stderr.contains(&holder),
            "{line}: {exit:?}"
        );
    }
    assert!(
        command(&cluster, "status", 0)
            .await
            .stdout
            .contains(&holder)
    );
    let format = command(&cluster, "format", 0).await;
    assert!(
        format.stdout == "5\n" && format.stderr.contains(&holder),
        "{format:?}"
    );

    command(&cluster, "lock l --limit 1 -- true", 0).await;
    command(&cluster, "put a 1", 0).await;
    command(&cluster, "usage", 0).await;
    let listing = command(&cluster, "ls -l", 0).await;
    assert_eq!(cells(&listing)[0][3..], ["a", "-", "-"]);
}
