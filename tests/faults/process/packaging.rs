//! Checks that the files in `packaging/` match the server.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use conclave_tests::Cluster;

fn packaging(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging");
    fs::read_to_string(path.join(name)).expect("a readable file")
}

/// Returns the metric names in a text, without histogram or counter suffixes.
fn metrics(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| word.starts_with("conclave_") || word.starts_with("process_"));
    let plain = |name: &str| {
        let name = name.trim_end_matches("_bucket").trim_end_matches("_total");
        name.to_owned()
    };
    names.map(plain).collect()
}

#[tokio::test]
async fn alert_rules_and_grafana_name_metrics_that_a_cluster_has() {
    let cluster = Cluster::start().await;
    let quota = cluster[0]
        .put("/api/quotas/a", r#"{"limit_bytes":1}"#)
        .await;
    quota.expect_status(200);
    cluster.assert_converged().await;
    let mut served = BTreeSet::new();
    for node in 0..3 {
        let page = cluster[node].get("/metrics").await.expect_status(200);
        served.extend(metrics(&page.text()));
    }
    serde_json::from_str::<serde_json::Value>(&packaging("grafana.json")).unwrap();
    for file in ["alerts.yml", "grafana.json"] {
        let named = metrics(&packaging(file));
        assert!(named.len() > 5, "{named:?}");
        let missing: Vec<_> = named.difference(&served).collect();
        assert!(missing.is_empty(), "{file}: no node has {missing:?}");
    }
}

#[test]
fn the_manifests_have_this_version() {
    let image = format!("image: conclave:{}\n", env!("CARGO_PKG_VERSION"));
    for file in [
        "compose.yaml",
        "conclave.yaml",
        "rescue.yaml",
        "restore.yaml",
        "verify-backup.yaml",
    ] {
        assert!(packaging(file).contains(&image), "{file} has no `{image}`");
    }
}

#[test]
fn the_manifests_take_the_bucket_from_the_secret_and_the_argument_that_the_manual_names() {
    let page = packaging("../docs/kubernetes.md");
    assert!(page.contains("create secret generic conclave-bucket "));
    for file in ["conclave.yaml", "restore.yaml", "verify-backup.yaml"] {
        let source = "secretRef: {name: conclave-bucket, optional: true}";
        assert!(packaging(file).contains(source), "{file}");
    }
    for file in ["restore.yaml", "verify-backup.yaml"] {
        assert!(page.contains(&format!(r#"sed "s|\"-\"|'$url'|" {file}"#)));
        assert_eq!(packaging(file).matches(r#""-""#).count(), 1, "{file}");
    }
}

#[test]
fn each_alert_has_a_sentence_and_names_a_section_of_the_manual() {
    for rule in packaging("alerts.yml").split("- alert: ").skip(1) {
        let field = |name| {
            rule.lines()
                .find_map(|it| it.trim().strip_prefix(name))
                .expect(rule)
        };
        assert!(field("summary: ").ends_with('.'), "{rule}");
        let (page, anchor) = field("page: ").split_once('#').unwrap();
        let text = packaging(&format!("../{page}")).to_lowercase();
        let text = text.replace('\'', "").replace(' ', "-");
        assert!(text.contains(&format!("#-{anchor}\n")), "{rule}");
    }
}
