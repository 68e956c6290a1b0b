//! Builds the `OpenAPI` 3.1 document from the route table and the types of `conclave_shared::api`.

use std::collections::BTreeMap;

use conclave_shared::{ErrorCode, ErrorScope, Problem, ReadLevel, limits};
use http::{Method, StatusCode};
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas, Transform};
use schemars::{Schema, SchemaGenerator};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::parameters::{self, Parameter, ParameterType};
use super::response_headers;
use super::row::{Media, Needs, RouteRow};
use crate::http::render::BINARY;

const JSON: &str = "application/json";
const DESCRIPTION: &str = "A distributed key-value and lock store. Every node takes every request. \
    Errors are `application/problem+json`: decide by `code` and `applied`. Later versions may add fields and codes.";

const TOKEN: &str = "From `conclave token create`. Only secured nodes require it.";

/// Returns the whole document.
pub(crate) fn document(rows: &[RouteRow]) -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    // Generators cannot read the schema `true`, and take a field with a default for a required one.
    let without_default = RecursiveTransform(|schema: &mut Schema| drop(schema.remove("default")));
    let settings = settings
        .with_transform(RecursiveTransform(to_enumeration))
        .with_transform(without_default)
        .with_transform(WithoutTrue);
    let mut builder = DocumentBuilder {
        requests: settings.clone().for_deserialize().into_generator(),
        responses: settings.for_serialize().into_generator(),
    };
    let mut paths = json!({});
    for row in rows {
        let by_query = row.query_path.map(|path| (path.to_owned(), "query"));
        for (path, location) in by_query.into_iter().chain([(row.template(), "path")]) {
            let operation = builder.operation(row, location);
            let head = (row.method == Method::GET)
                .then(|| (Method::HEAD, without_content(operation.clone())));
            for (method, mut operation) in head.into_iter().chain([(row.method.clone(), operation)])
            {
                let method = method.as_str().to_ascii_lowercase();
                operation["operationId"] = operation_id(&method, &path).into();
                paths[&path][method] = operation;
            }
        }
    }
    let mut schemas = builder.requests.take_definitions(true);
    schemas.extend(builder.responses.take_definitions(true));
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Conclave", "version": env!("CARGO_PKG_VERSION"), "description": DESCRIPTION},
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "description": TOKEN}},
        },
    })
}

/// Turns a choice of documented constants into one `enum`, and lists their meanings in its
/// description. Generators fail on such a choice.
fn to_enumeration(schema: &mut Schema) {
    let choices = schema.get("oneOf").and_then(Value::as_array);
    let mut description = schema
        .get("description")
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned();
    let mut words = Vec::new();
    for choice in choices.into_iter().flatten() {
        match (&choice["const"], &choice["enum"], &choice["description"]) {
            (Value::String(word), _, Value::String(meaning)) => {
                description += &format!("\n- `{word}`: {meaning}");
                words.push(word.as_str().into());
            }
            (_, Value::Array(undocumented), _) => words.extend(undocumented.iter().cloned()),
            _ => return,
        }
    }
    if !words.is_empty() {
        *schema =
            schemars::json_schema!({"type": "string", "description": description, "enum": words});
    }
}

/// Replaces the schema `true` with `{}`. `additionalProperties: false` stays.
#[derive(Clone)]
struct WithoutTrue;

impl Transform for WithoutTrue {
    fn transform(&mut self, schema: &mut Schema) {
        let mut replace = ReplaceBoolSchemas::default();
        replace.skip_additional_properties = true;
        replace.transform(schema);
    }
}

/// Serialises the document with `application/octet-stream` before the other media types. Generators
/// take the first type that they know, and a stored value need not be JSON.
pub(crate) struct BinaryFirst<'a>(pub(crate) &'a Value);

impl Serialize for BinaryFirst<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Value::Object(fields) = self.0 else {
            return self.0.serialize(serializer);
        };
        let (first, rest): (Vec<_>, Vec<_>) = fields.iter().partition(|(name, _)| *name == BINARY);
        let fields = first.into_iter().chain(rest);
        serializer.collect_map(fields.map(|(name, value)| (name, Self(value))))
    }
}

/// Collects schemas. Fields with a default are optional in requests and required in responses.
struct DocumentBuilder {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl DocumentBuilder {
    /// Describes one route. `location` is where its key or name is sent: `path` or `query`.
    fn operation(&mut self, row: &RouteRow, location: &str) -> Value {
        let optional = row
            .parameters
            .iter()
            .copied()
            .chain(row.body.map(|_| &parameters::ENCODING));
        let parameters: Vec<_> = path_parameter(row, location)
            .into_iter()
            .chain(optional.map(parameter))
            .collect();
        let mut operation = json!({
            "summary": row.summary,
            "tags": [tag(row)],
            "security": security(row.needs),
            "parameters": parameters,
            "responses": self.responses(row),
        });
        if let Some(media) = row.body {
            operation["requestBody"] = json!({
                "required": matches!(media, Media::Json(_)),
                "content": bodies_by_media_type(&[media], &mut self.requests),
            });
        }
        operation
    }

    fn responses(&mut self, row: &RouteRow) -> Value {
        let mut statuses = BTreeMap::<u16, (Vec<Media>, Vec<ErrorCode>)>::new();
        for (status, media) in &row.responses {
            statuses.entry(*status).or_default().0.push(*media);
        }
        if row
            .parameters
            .iter()
            .any(|one| one.name == parameters::REDIRECT.name)
        {
            statuses.entry(307).or_default();
        }
        for code in ErrorCode::ALL {
            if code.scopes().iter().any(|scope| row.scopes.contains(scope)) {
                statuses.entry(code.status()).or_default().1.push(*code);
            }
        }
        let response = |(status, (media, codes)): (u16, (Vec<_>, Vec<_>))| {
            let response = match codes.is_empty() {
                true => self.success(row, status, &media),
                false => self.error(&codes, &[&media, row.error_body.as_slice()].concat()),
            };
            (status.to_string(), response)
        };
        statuses.into_iter().map(response).collect()
    }

    fn success(&mut self, row: &RouteRow, status: u16, media: &[Media]) -> Value {
        let has = |scope| row.scopes.contains(&scope);
        let headers = if has(ErrorScope::Read) || has(ErrorScope::Write) {
            response_headers::FRESHNESS
        } else if has(ErrorScope::Multi) {
            response_headers::MULTI_VALUES
        } else {
            &[]
        };
        let headers = headers.iter().filter(|_| status != 307);
        json!({
            "description": StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()),
            "headers": headers.map(|header| (header.name, described(header))).collect::<Value>(),
            "content": bodies_by_media_type(media, &mut self.responses),
        })
    }

    fn error(&mut self, codes: &[ErrorCode], other_bodies: &[Media]) -> Value {
        let lines: Vec<_> = codes
            .iter()
            .map(|code| format!("- `{code}`: {}", code.meaning()))
            .collect();
        let mut content = bodies_by_media_type(other_bodies, &mut self.responses);
        // The description lists the codes. Generators cannot narrow an enumeration with `allOf`.
        content["application/problem+json"]["schema"] =
            self.responses.subschema_for::<Problem>().into();
        json!({"description": lines.join("\n"), "content": content})
    }
}

/// Returns a route's security requirements. The empty alternative covers nodes that need no token.
fn security(needs: Needs) -> Value {
    let permissions: &[&str] = match needs {
        Needs::Nothing => return json!([]),
        Needs::Varying => &[],
        Needs::Status => &["status"],
        Needs::Read => &["read:PREFIX"],
        Needs::ReadAll => &["read:"],
        Needs::Write => &["write:PREFIX"],
        Needs::Lock => &["lock:PREFIX"],
        Needs::Admin => &["admin"],
    };
    json!([{"token": permissions}, {}])
}

/// Describes the possible bodies by media type.
fn bodies_by_media_type(bodies: &[Media], generator: &mut SchemaGenerator) -> Value {
    let mut types = BTreeMap::<&str, Vec<Value>>::new();
    let mut add = |name, mut value: Value| {
        if let Ok(schema) = <&mut Schema>::try_from(&mut value) {
            WithoutTrue.transform(schema);
        }
        types.entry(name).or_default().push(value);
    };
    for media in bodies {
        match media {
            Media::Empty => {}
            Media::Json(schema) | Media::OptionalJson(schema) => {
                add(JSON, schema(generator).into())
            }
            Media::Lines(schema) => add("application/x-ndjson", schema(generator).into()),
            Media::Events(schema) => add(
                "text/event-stream",
                json!({
                    "description": "One event of the stream.",
                    "type": "object",
                    "properties": {
                        "event": {"type": "string"},
                        "id": {"type": "string"},
                        "data": {"type": "string", "contentMediaType": JSON, "contentSchema": schema(generator)},
                    },
                }),
            ),
            Media::Stored => {
                let description =
                    "A value of at most 1 MiB, with the content type that it was written with.";
                add(
                    BINARY,
                    json!({"type": "string", "format": "binary", "description": description}),
                );
                for name in ["text/plain", "*/*"] {
                    add(name, json!({"type": "string", "description": description}));
                }
            }
            Media::Other(BINARY) => add(BINARY, json!({"type": "string", "format": "binary"})),
            Media::Other(name) => add(name, json!({"type": "string"})),
        }
    }
    let described = types.into_iter().map(|(name, schemas)| match &schemas[..] {
        [schema] => (name, json!({"schema": schema})),
        _ => (name, json!({"schema": {"anyOf": schemas}})),
    });
    described.collect()
}

fn without_content(mut operation: Value) -> Value {
    let responses = operation["responses"].as_object_mut();
    for response in responses.into_iter().flat_map(|all| all.values_mut()) {
        response["content"] = json!({});
    }
    operation
}

fn path_parameter(row: &RouteRow, location: &str) -> Option<Value> {
    let (name, _) = row.path.split_once('{')?.1.split_once('}')?;
    let description = match name.starts_with('*') {
        true => "May contain `/`, but must not start with it.",
        false => "Write `/` as `%2F`.",
    };
    Some(json!({
        "name": name.trim_start_matches('*'),
        "in": location,
        "required": true,
        "description": description,
        "schema": {"type": "string", "minLength": 1},
    }))
}

fn parameter(parameter: &Parameter) -> Value {
    let mut object = described(parameter);
    object["name"] = parameter.name.into();
    object["in"] = parameter.location.into();
    object
}

fn described(parameter: &Parameter) -> Value {
    let schema = match parameter.kind {
        ParameterType::Text => json!({"type": "string"}),
        ParameterType::Texts => json!({"type": "array", "items": {"type": "string"}}),
        ParameterType::Number => json!({"type": "integer", "minimum": 0}),
        ParameterType::Integer => json!({"type": "integer", "format": "int64"}),
        ParameterType::PageSize => json!({
            "type": "integer", "minimum": 1, "maximum": limits::PAGE_ENTRIES,
        }),
        ParameterType::Switch => json!({"type": "boolean"}),
        ParameterType::SwitchOn => json!({"type": "boolean", "default": true}),
        ParameterType::Duration => json!({"type": "string", "examples": ["2s"]}),
        ParameterType::Level => json!({"type": "string", "enum": ReadLevel::ALL}),
        ParameterType::OneOf(words) => json!({"type": "string", "enum": words}),
    };
    json!({"description": parameter.description, "schema": schema})
}

/// Groups the routes below `/api` by their second segment.
fn tag(row: &RouteRow) -> &'static str {
    use conclave_core::metrics::Route::{Dashboard, Probes};
    match (row.path.strip_prefix("/api/"), row.class) {
        (Some(rest), _) => rest.split('/').next().unwrap_or(rest),
        (None, Probes | Dashboard) => "node",
        (None, _) if row.path == "/openapi.json" => "node",
        (None, _) => "compatibility",
    }
}

/// `get` and `/api/keys/{key}` become `get_api_keys_by_key`.
fn operation_id(method: &str, path: &str) -> String {
    let index = if path.ends_with('/') { "index" } else { "" };
    let path = path
        .replace('{', "by_")
        .replace('}', "")
        .replace(['/', '.'], "_");
    format!("{method}{path}{index}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::http::routes::ROUTER;

    /// Returns the text between each `start` and the next double quote.
    fn quoted_after<'a>(text: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
        text.split(start)
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
    }

    #[test]
    fn references_resolve_ids_are_unique_and_every_code_has_a_route() {
        let document = document(ROUTER.routes());
        let text = document.to_string();
        for target in quoted_after(&text, "\"$ref\":\"#") {
            assert!(document.pointer(target).is_some(), "{target}");
        }
        let mut ids = BTreeSet::new();
        for id in quoted_after(&text, "\"operationId\":\"") {
            assert!(ids.insert(id), "{id}");
        }
        assert!(ids.contains("get_api_keys_by_key"));
        let paths = document["paths"].to_string();
        for code in ErrorCode::ALL {
            assert!(paths.contains(&format!("- `{code}`")), "{code}");
        }
        let codes = &document["components"]["schemas"]["ErrorCode"]["enum"];
        assert_eq!(*codes, json!(ErrorCode::ALL));
    }

    #[test]
    fn every_parameter_that_a_handler_reads_is_described() {
        let rows = ROUTER.routes().iter();
        let described: BTreeSet<_> = rows
            .flat_map(|row| &row.parameters)
            .map(|one| one.name)
            .collect();
        let mut checked = 0;
        let http = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http");
        let mut folders = Vec::from(["api", "compat", "request"].map(|name| http.join(name)));
        while let Some(folder) = folders.pop() {
            for file in folder.read_dir().unwrap() {
                let path = file.unwrap().path();
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let source = std::fs::read_to_string(path).unwrap();
                let code = source.split("#[cfg(test)]").next().unwrap();
                for call in [
                    "take",
                    "take_all",
                    "take_bare",
                    "take_number",
                    "take_switch",
                    "is_on",
                ] {
                    for name in quoted_after(code, &format!(".{call}(\"")) {
                        assert!(described.contains(name), "{name}");
                        checked += 1;
                    }
                }
            }
        }
        assert!(checked > 40, "only {checked} parameters were found");
    }
}
