//! Prometheus' text format 0.0.4, for clients that do not read `OpenMetrics`.

/// Content type of [`convert`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Converts `OpenMetrics` text. The samples stay. The older format has no units and no type `info`,
/// and names a family like its samples.
#[must_use]
pub fn convert(text: &str) -> String {
    let (mut converted, mut help) = (String::with_capacity(text.len()), "");
    for line in text.lines() {
        match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["#", "HELP", _, text] => help = text,
            ["#", "TYPE", name, kind] => {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", kind),
                    "info" => ("_info", "gauge"),
                    _ => ("", kind),
                };
                converted +=
                    &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
            }
            ["#", ..] => {}
            _ => converted.extend([line, "\n"]),
        }
    }
    converted
}
