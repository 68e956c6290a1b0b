//! Dashboard URLs. The URL holds the screen and all view state, so reload, Back and a copied link
//! restore it.
//!
//! Key and lock names go in the query, never in the path: browsers normalise `.` and `..` path
//! segments even when they are escaped.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// All but the unreserved characters (RFC 3986 §2.3).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The parameter that says how the open key's value is shown. It ends when another key is opened.
pub const VALUE_MODE: &str = "as";

/// The screens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Screen {
    Overview,
    Nodes,
    Keys,
    Locks,
    Leases,
    Events,
    Lab,
    Metrics,
    Access,
}

impl Screen {
    /// All screens in the order of the navigation.
    pub const ALL: [Self; 9] = [
        Self::Overview,
        Self::Nodes,
        Self::Keys,
        Self::Locks,
        Self::Leases,
        Self::Events,
        Self::Lab,
        Self::Metrics,
        Self::Access,
    ];

    /// Returns the identifier in addresses and test ids.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Overview => "overview",
            Self::Nodes => "nodes",
            Self::Keys => "keys",
            Self::Locks => "locks",
            Self::Leases => "leases",
            Self::Events => "events",
            Self::Lab => "lab",
            Self::Metrics => "metrics",
            Self::Access => "access",
        }
    }

    /// Returns the display label.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Overview => "Overview",
            Self::Nodes => "Nodes",
            Self::Keys => "Keys",
            Self::Locks => "Locks",
            Self::Leases => "Leases",
            Self::Events => "Events",
            Self::Lab => "Read levels",
            Self::Metrics => "Metrics",
            Self::Access => "Access",
        }
    }

    const fn path(self) -> &'static str {
        match self {
            Self::Overview => "",
            other => other.as_str(),
        }
    }

    /// Returns true if the trouble panel is part of the screen. On the others it is above the screen.
    #[must_use]
    pub const fn places_trouble_panel(self) -> bool {
        matches!(self, Self::Overview | Self::Nodes)
    }
}

/// A dashboard URL: a screen and ordered query parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub screen: Screen,
    query: Vec<(String, String)>,
}

impl Address {
    /// Returns a screen's address with an empty query.
    #[must_use]
    pub const fn of(screen: Screen) -> Self {
        let query = Vec::new();
        Self { screen, query }
    }

    /// Parses a path and a query, with or without its `?`. Unknown paths map to the Overview.
    #[must_use]
    pub fn parse(path: &str, query: &str) -> Self {
        let name = path.rsplit('/').next().unwrap_or_default();
        let named = Screen::ALL.into_iter().find(|s| s.as_str() == name);
        let pairs = query.strip_prefix('?').unwrap_or(query).split('&');
        let pair = |text: &str| {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            (unescape(name), unescape(value))
        };
        Self {
            screen: named.unwrap_or(Screen::Overview),
            query: pairs.filter(|text| !text.is_empty()).map(pair).collect(),
        }
    }

    /// Returns the first value of a query parameter.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        let mut values = self.query.iter().filter(|(n, _)| n == name);
        values.next().map(|(_, value)| value.as_str())
    }

    /// Returns the address with a query parameter set, or removed if `value` is `None`.
    #[must_use]
    pub fn with(mut self, name: &str, value: Option<&str>) -> Self {
        if name == "key" && self.get(name) != value {
            self.query.retain(|(n, _)| n != VALUE_MODE);
        }
        let position = self.query.iter().position(|(n, _)| n == name);
        self.query.retain(|(n, _)| n != name);
        if let Some(value) = value {
            let position = position.unwrap_or(self.query.len()).min(self.query.len());
            self.query
                .insert(position, (name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Formats the path and query below `base`, the path of the dashboard with its last `/`.
    #[must_use]
    pub fn href(&self, base: &str) -> String {
        let mut href = format!("{base}{}", self.screen.path());
        for (position, (name, value)) in self.query.iter().enumerate() {
            href.push(if position == 0 { '?' } else { '&' });
            href.push_str(&escape(name));
            href.push('=');
            href.push_str(&escape(value));
        }
        href
    }
}

/// Escapes a text for one part of a path or one value of a query.
#[must_use]
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).collect()
}

/// Reverses `escape`, and reads `+` as a space. Malformed escapes are kept as they are; invalid
/// UTF-8 is replaced.
fn unescape(text: &str) -> String {
    let spaced = text.replace('+', " ");
    percent_decode_str(&spaced).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_of_a_value_ends_with_its_key_and_leaves_the_list_alone() {
        let address = Address::parse("keys", "view=flat&key=a&as=hex");
        assert_eq!(address.href("/"), "/keys?view=flat&key=a&as=hex");
        assert_eq!(address.clone().with("key", Some("a")), address);
        assert_eq!(
            address.with("key", Some("b")).href("/"),
            "/keys?view=flat&key=b"
        );
    }

    #[test]
    fn an_address_comes_back_whatever_the_key_is_called() {
        for key in [
            "a/../b",
            "<img src=x onerror=alert(1)>",
            "ключ 🗝 שלום",
            "100%",
            "a+b&c=d?#",
            "%2F",
        ] {
            let address = Address::of(Screen::Keys).with("key", Some(key));
            let href = address.href("/ui/");
            let (path, query) = href.split_once('?').unwrap();
            let read = Address::parse(path, query);
            assert_eq!(read.get("key"), Some(key), "{href}");
            assert_eq!(read, address);
        }
    }

    #[test]
    fn an_unknown_screen_is_the_overview() {
        for path in ["/ui/", "/ui/deep/er", "/ui", ""] {
            assert_eq!(Address::parse(path, "").screen, Screen::Overview, "{path}");
        }
        assert_eq!(Address::parse("/ui/keys", "").screen, Screen::Keys);
    }

    #[test]
    fn a_value_keeps_its_place_and_goes_when_there_is_none() {
        let address = Address::parse("/ui/keys", "?a=1&b=2");
        let changed = address.with("a", Some("3"));
        assert_eq!(changed.href("/ui/"), "/ui/keys?a=3&b=2");
        assert_eq!(changed.with("a", None).href("/ui/"), "/ui/keys?b=2");
    }

    #[test]
    fn only_unreserved_characters_stay_unescaped() {
        assert_eq!(escape("a-._~/ +ü"), "a-._~%2F%20%2B%C3%BC");
        assert_eq!(unescape("a+b%2B"), "a b+");
    }

    #[test]
    fn broken_escapes_are_text() {
        assert_eq!(unescape("%zz%4"), "%zz%4");
        assert_eq!(unescape("%FF"), "\u{fffd}");
    }
}
