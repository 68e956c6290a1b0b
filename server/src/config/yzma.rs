//! Reads `YzmaDB`'s JSON configuration file and maps its fields to flags.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::file::{FileLine, Setting};

/// Hosts that bind all interfaces.
const EVERYWHERE: [&str; 3] = ["", "0.0.0.0", "[::]"];

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct YzmaConfig {
    #[serde(rename = "API")]
    api: Api,
    peering: Peering,
    server: YzmaServer,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct Api {
    bind: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct Peering {
    name: Option<String>,
    bind_port: Option<u16>,
    bind_addr: Option<String>,
    advertise_port: Option<u16>,
    advertise_address: Option<String>,
    /// Ignored: Conclave needs only one peer port.
    federation: Federation,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct Federation {
    node_name: Option<IgnoredAny>,
    #[serde(rename = "APIIngress")]
    api_ingress: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
struct YzmaServer {
    #[serde(rename = "DBPath")]
    db_path: Option<String>,
}

/// Returns whether a configuration file is in `YzmaDB`'s format.
pub(super) fn is_it(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// Parses a `YzmaDB` configuration file.
///
/// # Errors
///
/// The file is not valid JSON or has an unknown field. The message names the file, line and field.
pub(super) fn parse(file: &str, text: &str) -> Result<Vec<Setting>, String> {
    let location = |line| FileLine::new(file, line);
    let read: YzmaConfig = serde_json::from_str(text)
        .map_err(|error| format!("{}: {error}", location(error.line())))?;
    let YzmaConfig {
        api,
        peering,
        server,
    } = read;
    let bind = api.bind.as_deref().unwrap_or(":8080");
    let (http_host, http_port) = bind.rsplit_once(':').ok_or_else(|| {
        format!(
            "{}: `Bind` is not host:port",
            location(line_of(text, "Bind"))
        )
    })?;
    let raft_host = peering.bind_addr.as_deref().unwrap_or_default();
    let raft_port = peering
        .advertise_port
        .or(peering.bind_port)
        .unwrap_or(37_001);
    let raft_bound = peering.bind_port.unwrap_or(raft_port);
    let bound = [raft_host, http_host]
        .into_iter()
        .find(|host| !EVERYWHERE.contains(host));
    let host = peering
        .advertise_address
        .as_deref()
        .or(bound)
        .unwrap_or("localhost");
    let listen = |host: &str, port: &str| match host {
        "" => format!("0.0.0.0:{port}"),
        host => format!("{host}:{port}"),
    };
    let (http, raft) = (format!("{host}:{http_port}"), format!("{host}:{raft_port}"));
    // Several nodes' files may have the same name field; the address makes the name unique.
    let name = peering.name.map(|name| format!("{name}@{raft}"));
    let settings = [
        ("id", "Name", name),
        ("haddr", "AdvertiseAddress", Some(http)),
        ("raddr", "AdvertisePort", Some(raft)),
        ("hlisten", "Bind", Some(listen(http_host, http_port))),
        (
            "rlisten",
            "BindAddr",
            Some(listen(raft_host, &raft_bound.to_string())),
        ),
        ("data-dir", "DBPath", server.db_path),
    ];
    let setting = |(key, field, value): (&str, &str, Option<String>)| {
        Some(Setting {
            key: key.to_owned(),
            location: location(line_of(text, field)),
            values: vec![value?],
        })
    };
    Ok(settings.into_iter().filter_map(setting).collect())
}

/// Returns the line number of a field, or 1 if the field is not found.
fn line_of(text: &str, field: &str) -> usize {
    let name = format!("\"{field}\"");
    text.lines()
        .position(|line| line.contains(&name))
        .map_or(1, |at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const README: &str = r#"{
  "API": {
    "Bind": "0.0.0.0:8080"
  },
  "Peering": {
    "Name": "kronk",
    "BindPort": 37001,
    "BindAddr": "0.0.0.0",
    "AdvertisePort": 37001,
    "AdvertiseAddress": "127.0.0.1",
    "Federation": {
      "NodeName": "kronk",
      "APIIngress": "127.0.0.1:37002"
    }
  },
  "Server": {
    "DBPath": "dat.db"
  }
}"#;

    fn values(text: &str) -> Vec<(String, String)> {
        let settings = parse("yzma.json", text).unwrap();
        let pair = |mut one: Setting| (one.key, one.values.remove(0));
        settings.into_iter().map(pair).collect()
    }

    #[test]
    fn the_file_of_its_readme_means_these_flags() {
        let wanted = [
            ("id", "kronk@127.0.0.1:37001"),
            ("haddr", "127.0.0.1:8080"),
            ("raddr", "127.0.0.1:37001"),
            ("hlisten", "0.0.0.0:8080"),
            ("rlisten", "0.0.0.0:37001"),
            ("data-dir", "dat.db"),
        ];
        let wanted = wanted.map(|(key, value)| (key.to_owned(), value.to_owned()));
        for text in [README.to_owned(), README.replace('\n', "\r\n")] {
            assert!(is_it(&text));
            assert_eq!(values(&text), wanted);
        }
        assert_eq!(parse("f", README).unwrap()[5].location.to_string(), "f:17");
        assert!(!is_it("# a comment\nid = \"{\""));
    }

    #[test]
    fn what_is_left_out_has_a_default_and_an_unknown_field_is_named() {
        let some = values(r#"{"API": {"Bind": "10.0.0.1:80"}}"#);
        assert_eq!(some[0], ("haddr".to_owned(), "10.0.0.1:80".to_owned()));
        let error = parse("f", "{\n\"Peering\": {\"Nam\": 1}}").unwrap_err();
        assert!(error.starts_with("f:2: unknown field `Nam`"), "{error}");
    }
}
