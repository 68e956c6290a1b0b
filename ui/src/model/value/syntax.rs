//! Whether a save would break a value's JSON or YAML.
//!
//! Almost any text is valid YAML. So a value counts as YAML only if its name or content type says
//! so, or if it has settings. A value that was already broken, or is a template, gets no warning.

use granit_parser::{Event, Parser, ScalarStyle, ScanError, StructureStyle};

use super::record::{KeyRecord, ValueKind};

/// Endings of names whose text may look like YAML by chance.
const OTHER_FORMATS: [&str; 7] = ["txt", "md", "ini", "properties", "tpl", "tmpl", "j2"];

/// The format that a save would break, with a sentence about the error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyntaxLoss {
    Json(String),
    Yaml(String),
}

impl SyntaxLoss {
    /// Checks `new`, which is `None` for binary data, as the successor of `old` under the key `name`.
    #[must_use]
    pub fn of(name: &str, old: Option<&KeyRecord>, new: Option<&str>) -> Option<Self> {
        if let Some(old) = old.filter(|old| old.guess() == ValueKind::Json) {
            return old.json_loss(new).map(Self::Json);
        }
        if !expects_yaml(name, old, new.unwrap_or_default()) {
            return None;
        }
        match new {
            Some(text) => shape(text).err().map(Self::Yaml),
            None => Some(Self::Yaml("The file is not text.".to_owned())),
        }
    }
}

fn expects_yaml(name: &str, old: Option<&KeyRecord>, new: &str) -> bool {
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    let ending = ending.to_ascii_lowercase();
    let is_declared = matches!(ending.as_str(), "yaml" | "yml")
        || old.is_some_and(|old| old.content_type.contains("yaml"));
    match old.map_or(Some(""), KeyRecord::text) {
        None => false,
        Some("") => is_declared && !new.contains("{{") && !new.contains("{%"),
        Some(text) => match shape(text) {
            Ok(YamlShape::Settings) => is_declared || !OTHER_FORMATS.contains(&ending.as_str()),
            Ok(YamlShape::Other) => is_declared,
            Ok(YamlShape::Template) | Err(_) => false,
        },
    }
}

/// What a text that is valid YAML seems to be.
enum YamlShape {
    /// It has lines such as `name: value`.
    Settings,
    /// It has an unquoted `{{ … }}`, which YAML reads as a mapping whose key is a mapping.
    Template,
    /// Prose, a plain list, or a single value.
    Other,
}

/// Reads a text's events, and builds no tree. An error is a sentence with the position.
fn shape(text: &str) -> Result<YamlShape, String> {
    let (mut depth, mut scalars) = (0_usize, 0_usize);
    let [
        mut has_setting,
        mut has_prose,
        mut is_phrase,
        mut is_template,
    ] = [false; 4];
    // The style of the mapping that the previous event began.
    let mut begun: Option<StructureStyle> = None;
    for parsed in Parser::new_from_str(text) {
        let (event, _) = parsed.map_err(|error| sentence(&error))?;
        let first_key_of = begun.take();
        match event {
            Event::MappingStart { style, .. } => {
                is_template |= first_key_of == Some(StructureStyle::Flow);
                begun = Some(style);
                depth += 1;
            }
            Event::SequenceStart { .. } => depth += 1,
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => depth -= 1,
            Event::Scalar { value, style, .. } => {
                let is_omitted = matches!(style, ScalarStyle::Plain { implicit: true, .. });
                let is_word = !value.contains([' ', '=']);
                scalars += 1;
                has_setting |= first_key_of == Some(StructureStyle::Block) && is_word;
                has_prose |= depth == 0 && !is_omitted;
                // The whole text is like "Note: call Ada".
                is_phrase = scalars == 2 && depth == 1 && (is_omitted || !is_word);
            }
            _ => {}
        }
    }
    Ok(if is_template {
        YamlShape::Template
    } else if has_setting && !has_prose && !is_phrase {
        YamlShape::Settings
    } else {
        YamlShape::Other
    })
}

fn sentence(error: &ScanError) -> String {
    let (line, column) = (error.marker().line(), error.marker().col() + 1);
    format!("Line {line}, column {column}: {}.", error.info())
}

#[cfg(test)]
mod tests {
    use super::{super::record::RecordStamps, *};

    const BROKEN: &str = "name: a\nlimits: [1, 2\n  max";

    fn loss(name: &str, old: &str, new: &str) -> Option<SyntaxLoss> {
        let old = KeyRecord::new(old.into(), "text/plain".to_owned(), RecordStamps::default());
        SyntaxLoss::of(name, Some(&old), Some(new))
    }

    #[test]
    fn settings_that_stop_being_yaml_get_a_warning() {
        for old in [
            "replicas: 3",
            "db:\r\n  host: a b\r\n",
            "# Hosts\n- name: a\n- name: b\n",
            "---\na: &x 1\nb: *x\n---\nc: !Ref d\n---\n",
            "alert: down\ntext: \"{{ $labels.job }}\"\n",
        ] {
            assert!(
                matches!(loss("app", old, BROKEN), Some(SyntaxLoss::Yaml(_))),
                "{old}"
            );
            assert_eq!(loss("app", "a: 1", old), None, "{old}");
        }
        let Some(SyntaxLoss::Yaml(fault)) = loss("app", "a: 1", "a: 1\nb: c: d\n") else {
            panic!("two keys in one line are an error");
        };
        assert!(fault.starts_with("Line 2, column "), "{fault}");
    }

    #[test]
    fn other_text_gets_no_warning() {
        for old in [
            "",
            "hello\nworld",
            "Note: call Ada",
            "Shopping:",
            "Dear Ada: hello\nBest wishes: Bob",
            "- milk\n- eggs",
            "[db]\nhost = a\n",
            "URL=http://a\nTEXT=b: c",
            "---\ntitle: a\ndate: b\n---\nSome text.",
            "name: {{ .Name }}\nport: 1",
            "{% if a %}\nb: 1\n{% endif %}",
            BROKEN,
        ] {
            assert_eq!(loss("app", old, BROKEN), None, "{old}");
        }
        assert_eq!(loss("mail.txt", "From: a\nTo: b", BROKEN), None);
    }

    #[test]
    fn a_name_or_a_content_type_declares_yaml_but_not_for_a_template() {
        assert!(SyntaxLoss::of("a.yaml", None, Some(BROKEN)).is_some());
        assert!(loss("a.YML", "- milk", BROKEN).is_some());
        let typed = KeyRecord::new(
            Vec::new(),
            "application/yaml".to_owned(),
            RecordStamps::default(),
        );
        assert!(SyntaxLoss::of("a", Some(&typed), None).is_some());
        let template = "{{- if .On }}\na: 1\n{{- end }}";
        assert_eq!(SyntaxLoss::of("a.yaml", None, Some(template)), None);
        assert_eq!(loss("a.yaml", template, BROKEN), None);
    }

    #[test]
    fn json_must_stay_json() {
        assert!(matches!(
            loss("a.yaml", "{}", "a: 1"),
            Some(SyntaxLoss::Json(_))
        ));
    }
}
