//! The shape of a JSON value: its field names and types at every depth, without the values.
//!
//! Examples of recorded shapes: `"string"`, `"integer|null"`, `{"name": …, "optional?": …}`,
//! `["integer"]`. An array has one shape for all its elements: the union of their fields and types.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

/// The key under which alternative shapes are recorded.
const EITHER: &str = "either of";
const NULL: &str = "null";

/// The merged shape of all values seen at one JSON path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    /// `null`, `boolean`, `integer`, `float`, `string`.
    scalars: BTreeSet<String>,
    object: Option<BTreeMap<String, FieldShape>>,
    elements: Option<Box<Self>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct FieldShape {
    /// Whether the field was present in every observed object.
    always: bool,
    shape: Shape,
}

impl Shape {
    /// Returns the shape of one value.
    pub(crate) fn of(value: &Value) -> Self {
        let mut shape = Self::default();
        match value {
            Value::Array(items) => shape.elements = Some(Box::new(Self::of_all(items))),
            Value::Object(fields) => {
                let fields = fields.iter().map(|(name, value)| {
                    let shape = Self::of(value);
                    let always = true;
                    (name.clone(), FieldShape { always, shape })
                });
                shape.object = Some(fields.collect());
            }
            scalar => {
                shape.scalars.insert(kind(scalar).to_owned());
            }
        }
        shape
    }

    /// Returns the union of the values' shapes.
    pub(crate) fn of_all<'a>(values: impl IntoIterator<Item = &'a Value>) -> Self {
        let shapes = values.into_iter().map(Self::of);
        shapes.reduce(Self::or).unwrap_or_default()
    }

    /// Returns the union of two shapes.
    fn or(mut self, other: Self) -> Self {
        self.scalars.extend(other.scalars);
        self.elements = match (self.elements, other.elements) {
            (Some(one), Some(other)) => Some(Box::new(one.or(*other))),
            (one, other) => one.or(other),
        };
        self.object = match (self.object, other.object) {
            (Some(one), Some(other)) => Some(either_fields(one, other)),
            (one, other) => one.or(other),
        };
        self
    }

    /// Returns the shape as it is recorded.
    pub(crate) fn to_json(&self) -> Value {
        let mut ways = Vec::new();
        if !self.scalars.is_empty() {
            let scalars: Vec<_> = self.scalars.iter().map(String::as_str).collect();
            ways.push(Value::from(scalars.join("|")));
        }
        if let Some(fields) = &self.object {
            let fields = fields.iter().map(|(name, field)| {
                let mark = if field.always { "" } else { "?" };
                (format!("{name}{mark}"), field.shape.to_json())
            });
            ways.push(Value::Object(fields.collect()));
        }
        if let Some(elements) = &self.elements {
            let known = elements.is_known().then(|| elements.to_json());
            ways.push(Value::Array(known.into_iter().collect()));
        }
        match ways.len() {
            0 => Value::Null,
            1 => ways.remove(0),
            _ => json!({ EITHER: ways }),
        }
    }

    /// Reads a recorded shape.
    pub(crate) fn from_json(recorded: &Value) -> Self {
        let mut shape = Self::default();
        match recorded {
            Value::String(scalars) => {
                shape.scalars = scalars.split('|').map(str::to_owned).collect();
            }
            Value::Array(elements) => {
                let elements = elements.first().map(Self::from_json);
                shape.elements = Some(Box::new(elements.unwrap_or_default()));
            }
            Value::Object(fields) => match fields.get(EITHER) {
                Some(Value::Array(ways)) => {
                    let ways = ways.iter().map(Self::from_json);
                    return ways.reduce(Self::or).unwrap_or_default();
                }
                _ => shape.object = Some(recorded_fields(fields)),
            },
            _ => {}
        }
        shape
    }

    fn is_known(&self) -> bool {
        *self != Self::default()
    }

    /// Returns false if the only samples were `null`, or there were none, as in an empty array.
    fn has_type(&self) -> bool {
        let scalar = self.scalars.iter().any(|kind| kind != NULL);
        scalar || self.object.is_some() || self.elements.is_some()
    }

    /// Returns the types in one line.
    fn types(&self) -> String {
        let mut types: Vec<_> = self.scalars.iter().map(String::as_str).collect();
        types.extend(self.object.is_some().then_some("object"));
        types.extend(self.elements.is_some().then_some("array"));
        match types.is_empty() {
            true => "nothing".to_owned(),
            false => types.join("|"),
        }
    }

    /// Calls `report` for each breaking change from `self` to `now`, with the
    /// path and the old and new types.
    pub(crate) fn compare(
        &self,
        now: &Self,
        path: &str,
        report: &mut impl FnMut(&str, &str, &str),
    ) {
        if !self.has_type() {
            return;
        }
        let is_new = |kind: &String| !self.scalars.contains(kind);
        let other = now.scalars.iter().any(is_new)
            || (now.object.is_some() && self.object.is_none())
            || (now.elements.is_some() && self.elements.is_none());
        if other {
            report(path, &self.types(), &now.types());
        }
        if let (Some(released), Some(now)) = (&self.elements, &now.elements) {
            released.compare(now, &format!("{path}[]"), report);
        }
        if let (Some(released), Some(now)) = (&self.object, &now.object) {
            for (name, field) in released {
                let path = format!("{path}.{name}");
                let types = || field.shape.types();
                match now.get(name) {
                    None if field.always => report(&path, &types(), "nothing"),
                    None => {}
                    Some(now) => {
                        if field.always && !now.always {
                            report(&path, &types(), "nothing at times");
                        }
                        field.shape.compare(&now.shape, &path, report);
                    }
                }
            }
        }
    }
}

fn kind(scalar: &Value) -> &'static str {
    match scalar {
        Value::Null => NULL,
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "float",
        Value::Number(_) => "integer",
        _ => "string",
    }
}

fn either_fields(
    mut one: BTreeMap<String, FieldShape>,
    other: BTreeMap<String, FieldShape>,
) -> BTreeMap<String, FieldShape> {
    for (name, field) in &mut one {
        field.always &= other.contains_key(name);
    }
    for (name, field) in other {
        let both = match one.remove(&name) {
            Some(known) => FieldShape {
                always: known.always && field.always,
                shape: known.shape.or(field.shape),
            },
            None => FieldShape {
                always: false,
                ..field
            },
        };
        one.insert(name, both);
    }
    one
}

fn recorded_fields(fields: &Map<String, Value>) -> BTreeMap<String, FieldShape> {
    let fields = fields.iter().map(|(name, shape)| {
        let (name, always) = match name.strip_suffix('?') {
            Some(name) => (name, false),
            None => (name.as_str(), true),
        };
        let shape = Shape::from_json(shape);
        (name.to_owned(), FieldShape { always, shape })
    });
    fields.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn differences(released: &[Value], now: &[Value]) -> Vec<String> {
        // Round-trip through the recorded form, as a real comparison does.
        let released = Shape::from_json(&Shape::of_all(released).to_json());
        let mut found = Vec::new();
        released.compare(&Shape::of_all(now), "json", &mut |path, was, is| {
            found.push(format!("{path}: {was} became {is}"));
        });
        found
    }

    #[test]
    fn a_shape_is_read_as_it_was_recorded() {
        let values = [
            json!({"a": 1, "b": [{"c": null}, {"c": "x", "d": 1.5}], "e": []}),
            json!({"a": null, "b": [], "e": {}, "f": true}),
            json!(null),
        ];
        let shape = Shape::of_all(&values);
        let wanted = json!({EITHER: ["null", {
            "a": "integer|null",
            "b": [{"c": "null|string", "d?": "float"}],
            "e": {EITHER: [{}, []]},
            "f?": "boolean",
        }]});
        assert_eq!(shape.to_json(), wanted);
        assert_eq!(Shape::from_json(&wanted), shape);
    }

    #[test]
    fn new_fields_and_other_values_are_no_difference() {
        let released = [json!({"a": 1, "b": [1], "c": null, "d": []})];
        let now = [json!({"a": 7, "b": [], "c": {"x": 1}, "d": ["x"], "new": 1})];
        assert_eq!(differences(&released, &now), [""; 0]);
    }

    #[test]
    fn what_a_client_cannot_rely_on_any_more_is_told() {
        let released = [json!({"a": {"b": 1, "c": "x"}, "l": [{"m": 1}]})];
        for (now, wanted) in [
            (
                json!({"a": {"c": "x"}, "l": []}),
                "json.a.b: integer became nothing",
            ),
            (
                json!({"a": {"b": "1", "c": "x"}, "l": []}),
                "json.a.b: integer became string",
            ),
            (
                json!({"a": {"b": null, "c": "x"}, "l": []}),
                "json.a.b: integer became null",
            ),
            (
                json!({"a": {"b": 1.0, "c": "x"}, "l": []}),
                "json.a.b: integer became float",
            ),
            (json!({"a": [], "l": []}), "json.a: object became array"),
            (
                json!({"a": {"b": 1, "c": "x"}, "l": [{"m": 1}, {}]}),
                "json.l[].m: integer became nothing at times",
            ),
            (json!([]), "json: object became array"),
        ] {
            assert_eq!(differences(&released, &[now]), [wanted]);
        }
    }

    #[test]
    fn what_was_seen_in_several_forms_may_have_any_of_them() {
        let released = [json!({"a": 1, "b": 1}), json!({"a": null})];
        assert_eq!(differences(&released, &[json!({"a": null})]), [""; 0]);
        let now = [json!({"a": "x", "b": 1})];
        assert_eq!(
            differences(&released, &now),
            ["json.a: integer|null became string"]
        );
    }
}
