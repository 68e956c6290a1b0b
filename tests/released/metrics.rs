//! Names, types and labels of the metrics at `/metrics`.

use std::collections::{BTreeMap, BTreeSet};

use conclave_tests::TestNode;
use serde_json::{Value, json};

/// A metric's type and label names.
type MetricShape = (String, BTreeSet<String>);

/// Returns the union of the nodes' metrics, because only the leader exports some of them.
pub(crate) async fn of(nodes: &[&TestNode]) -> Value {
    let mut metrics: BTreeMap<String, MetricShape> = BTreeMap::new();
    for node in nodes {
        let page = node.get("/metrics").await.expect_status(200).text();
        read(&page, &mut metrics);
    }
    let metrics = metrics.into_iter().map(|(name, (kind, labels))| {
        let labels: Vec<_> = labels.into_iter().collect();
        (name, json!({"type": kind, "labels": labels}))
    });
    Value::Object(metrics.collect())
}

fn read(page: &str, metrics: &mut BTreeMap<String, MetricShape>) {
    let mut name = "";
    for line in page.lines() {
        if let Some(described) = line.strip_prefix("# TYPE ") {
            let (described, kind) = described.split_once(' ').expect("a name and a type");
            name = described;
            kind.clone_into(&mut metrics.entry(name.to_owned()).or_default().0);
        } else if !line.starts_with('#')
            && let Some((_, labels)) = line.split_once('{')
        {
            let known = metrics.get_mut(name).expect("a type before the samples");
            known.1.extend(label_names(labels));
        }
    }
}

/// Returns the label names in text such as `a="1",b="x,y"} 7`.
fn label_names(text: &str) -> Vec<String> {
    // Splitting at quotes makes every second part a label value; skip those.
    let outside = text.split('"').step_by(2);
    let names = outside.filter_map(|part| part.strip_suffix('='));
    names
        .map(|name| name.trim_start_matches(',').to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_becomes_names_types_and_labels() {
        let page = "# HELP a_seconds Help.\n# TYPE a_seconds histogram\n# UNIT a_seconds seconds\n\
            a_seconds_sum{x=\"1\"} 2.5\na_seconds_bucket{le=\"0.1\",x=\"a,b=\"} 1\n\
            # TYPE b gauge\nb 7\n# TYPE c counter\n# EOF\n";
        let mut metrics = BTreeMap::new();
        read(page, &mut metrics);
        let known = |kind: &str, labels: &[&str]| {
            let labels = labels.iter().map(|&label| label.to_owned());
            (kind.to_owned(), labels.collect())
        };
        let wanted = [
            ("a_seconds".to_owned(), known("histogram", &["le", "x"])),
            ("b".to_owned(), known("gauge", &[])),
            ("c".to_owned(), known("counter", &[])),
        ];
        assert_eq!(metrics, BTreeMap::from(wanted));
    }
}
