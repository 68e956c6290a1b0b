//! The ways in which a value can be shown.

use super::{editing::EditState, kubernetes};

/// A value's display mode. Only text can be edited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueMode {
    Text,
    /// The fields of a Kubernetes object.
    Fields,
    Hex,
    Strings,
}

impl ValueMode {
    /// A value's default is the first of these that suits it.
    pub const ALL: [Self; 4] = [Self::Text, Self::Fields, Self::Hex, Self::Strings];

    #[must_use]
    pub const fn testid(self) -> &'static str {
        match self {
            Self::Text => "view-text",
            Self::Fields => "view-fields",
            Self::Hex => "view-hex",
            Self::Strings => "view-strings",
        }
    }

    /// Returns the name in addresses and labels.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        &self.testid()["view-".len()..]
    }

    #[must_use]
    pub fn suits(self, state: &EditState) -> bool {
        let is_text = state.text().is_some();
        match self {
            Self::Text => is_text,
            Self::Fields => !is_text && state.shown_bytes().starts_with(kubernetes::MAGIC),
            Self::Hex => true,
            Self::Strings => !is_text,
        }
    }

    /// Returns the chosen mode if it suits the value, otherwise the value's default.
    #[must_use]
    pub fn of(state: &EditState, chosen: Option<&str>) -> Self {
        let suited = || Self::ALL.into_iter().filter(|mode| mode.suits(state));
        let chosen = suited().find(|mode| chosen == Some(mode.as_str()));
        chosen.or_else(|| suited().next()).unwrap_or(Self::Hex)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::draft::Draft, *};

    fn mode(bytes: &[u8], chosen: Option<&str>) -> ValueMode {
        let mut state = EditState::default();
        state.chose(Draft::file(String::new(), bytes.to_vec(), String::new()));
        ValueMode::of(&state, chosen)
    }

    #[test]
    fn a_mode_that_does_not_suit_the_value_gives_way_to_its_default() {
        assert_eq!(mode(b"{}", Some("hex")), ValueMode::Hex);
        assert_eq!(mode(b"{}", Some("json")), ValueMode::Text);
        assert_eq!(mode(b"{}", Some("strings")), ValueMode::Text);
        assert_eq!(mode(b"\xff", Some("text")), ValueMode::Hex);
        assert_eq!(mode(b"\xff", Some("strings")), ValueMode::Strings);
        assert_eq!(mode(kubernetes::MAGIC, None), ValueMode::Fields);
    }
}
