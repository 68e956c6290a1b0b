//! Parses query parameters and form fields strictly, because guessing their meaning could lose
//! data.
//!
//! Reading a parameter removes it. Duplicates and invalid escapes are errors. So are leftover
//! parameters, on every route that calls [`Params::finish`].

use std::borrow::Cow;

use conclave_shared::limits;
use percent_encoding::percent_decode_str;

use crate::http::error::Failure;

/// Maximum number of parameters per request.
const MAX_PARAMS: usize = 64;
/// The parameter that libraries such as jQuery add to get past caches. It has no meaning.
const CACHE_BUSTER: &str = "_";

/// The parameters of one request, in their order.
#[derive(Debug, Default)]
pub(crate) struct Params<'q>(Vec<Param<'q>>);

#[derive(Debug)]
struct Param<'q> {
    name: Cow<'q, str>,
    /// `None` for a bare name, without `=`.
    value: Option<Cow<'q, str>>,
}

impl<'q> Params<'q> {
    /// Parses a query. `+` is a space, as in forms.
    ///
    /// # Errors
    ///
    /// 400 for a broken escape, text that is not UTF-8, or too many parameters.
    pub(crate) fn parse(query: Option<&'q str>) -> Result<Self, Failure> {
        let mut params = Vec::new();
        for pair in query
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
        {
            if params.len() == MAX_PARAMS {
                return Err(Failure::invalid(format!(
                    "more than {MAX_PARAMS} query parameters"
                )));
            }
            let (name, value) = match pair.split_once('=') {
                Some((name, value)) => (name, Some(decode_query(value)?)),
                None => (pair, None),
            };
            params.push(Param {
                name: decode_query(name)?,
                value,
            });
        }
        Ok(Self(params))
    }

    /// Drops all parameters but those named.
    pub(crate) fn only(mut self, names: &[&str]) -> Self {
        self.0.retain(|param| names.contains(&&*param.name));
        self
    }

    /// Adds a form field as a query parameter.
    ///
    /// # Errors
    ///
    /// 400 for too many parameters.
    pub(crate) fn add(&mut self, name: String, value: String) -> Result<(), Failure> {
        if self.0.len() >= MAX_PARAMS {
            return Err(Failure::invalid(format!(
                "more than {MAX_PARAMS} form fields and query parameters"
            )));
        }
        self.0.push(Param {
            name: Cow::Owned(name),
            value: Some(Cow::Owned(value)),
        });
        Ok(())
    }

    /// Removes a parameter and returns its value.
    ///
    /// # Errors
    ///
    /// 400 when the parameter is repeated or has no value.
    pub(crate) fn take(&mut self, name: &str) -> Result<Option<Cow<'q, str>>, Failure> {
        match self.take_bare(name)? {
            None => Ok(None),
            Some(Some(value)) => Ok(Some(value)),
            Some(None) => Err(Failure::invalid(format!(
                "query parameter `{name}` has no value"
            ))),
        }
    }

    /// Removes a repeatable parameter and returns all its values.
    pub(crate) fn take_all(&mut self, name: &str) -> Result<Vec<Cow<'q, str>>, Failure> {
        let mut values = Vec::new();
        while let Some(at) = self.0.iter().position(|param| param.name == name) {
            match self.0.remove(at).value {
                Some(value) => values.push(value),
                None => {
                    return Err(Failure::invalid(format!(
                        "query parameter `{name}` has no value"
                    )));
                }
            }
        }
        Ok(values)
    }

    /// Removes and parses a boolean: `?name`, `?name=true` or `?name=false`.
    pub(crate) fn take_switch(&mut self, name: &str) -> Result<Option<bool>, Failure> {
        match self.take_bare(name)? {
            None => Ok(None),
            Some(None) => Ok(Some(true)),
            Some(Some(value)) => match &*value {
                "true" => Ok(Some(true)),
                "false" => Ok(Some(false)),
                other => Err(Failure::invalid(format!(
                    "query parameter `{name}` is `{other}`; expected true or false"
                ))),
            },
        }
    }

    /// Returns true when a boolean parameter is present and true.
    pub(crate) fn is_on(&mut self, name: &str) -> Result<bool, Failure> {
        Ok(self.take_switch(name)?.unwrap_or(false))
    }

    /// Removes and parses an unsigned integer.
    pub(crate) fn take_number(&mut self, name: &str) -> Result<Option<u64>, Failure> {
        self.take(name)?.map(|text| number(name, &text)).transpose()
    }

    /// Returns whether the parameter is present, without removing it.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|param| param.name == name)
    }

    /// Refuses leftover parameters, so that no mistyped option is silently ignored.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        match self.0.iter().find(|param| param.name != CACHE_BUSTER) {
            None => Ok(()),
            Some(param) => {
                let name = &param.name;
                Err(Failure::invalid(format!(
                    "query parameter `{name}` is not supported by this route; correct or remove it"
                )))
            }
        }
    }

    /// Removes and returns a parameter whose value is optional.
    pub(crate) fn take_bare(
        &mut self,
        name: &str,
    ) -> Result<Option<Option<Cow<'q, str>>>, Failure> {
        let Some(at) = self.0.iter().position(|param| param.name == name) else {
            return Ok(None);
        };
        let param = self.0.remove(at);
        if self.has(name) {
            return Err(Failure::invalid(format!(
                "query parameter `{name}` is given twice"
            )));
        }
        Ok(Some(param.value))
    }
}

/// Checks the length of a prefix or another part of a key.
pub(crate) fn bounded(name: &str, text: Option<Cow<'_, str>>) -> Result<Option<String>, Failure> {
    if text
        .as_ref()
        .is_some_and(|text| text.len() > limits::LONG_KEY_BYTES)
    {
        let most = limits::LONG_KEY_BYTES;
        return Err(Failure::invalid(format!(
            "`{name}` is longer than the key limit of {most} bytes"
        )));
    }
    Ok(text.map(Cow::into_owned))
}

/// Parses digits only: no sign, no space.
pub(crate) fn number(name: &str, text: &str) -> Result<u64, Failure> {
    let is_digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    is_digits
        .then(|| text.parse().ok())
        .flatten()
        .ok_or_else(|| Failure::invalid(format!("`{name}` is `{text}`; expected a whole number")))
}

/// Decodes the escapes of a path.
///
/// # Errors
///
/// 400 for a `%` without two hexadecimal digits, and for bytes that are not UTF-8.
pub(crate) fn decode_path(text: &str) -> Result<Cow<'_, str>, Failure> {
    if !text.contains('%') {
        return Ok(Cow::Borrowed(text));
    }
    let bytes = text.as_bytes();
    for (at, _) in text.match_indices('%') {
        let escape = bytes.get(at + 1..at + 3).unwrap_or_default();
        if escape.len() != 2 || !escape.iter().all(u8::is_ascii_hexdigit) {
            return Err(Failure::invalid(
                "`%` in the URL is not followed by two hex digits",
            ));
        }
    }
    match percent_decode_str(text).decode_utf8() {
        Ok(text) => Ok(text),
        Err(error) => Err(Failure::invalid(format!("the URL is not UTF-8: {error}"))),
    }
}

fn decode_query(text: &str) -> Result<Cow<'_, str>, Failure> {
    if !text.contains('+') {
        return decode_path(text);
    }
    decode_path(&text.replace('+', " ")).map(|text| Cow::Owned(text.into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_taken_once() {
        let mut params = Params::parse(Some("a=1%2F2+3&stale&b=&&c=true")).unwrap();
        assert_eq!(params.take("a").unwrap().as_deref(), Some("1/2 3"));
        assert_eq!(params.take("a").unwrap(), None);
        assert!(params.is_on("stale").unwrap());
        assert_eq!(params.take("b").unwrap().as_deref(), Some(""));
        assert!(params.has("c"));
        assert!(params.finish().is_err(), "c was not taken");
    }

    #[test]
    fn doubtful_parameters_are_refused() {
        for query in ["a=1&a=1", "a", "a=%f", "a=%zz", "a=%ff"] {
            let taken = Params::parse(Some(query)).and_then(|mut params| params.take("a"));
            assert!(taken.is_err(), "{query}");
        }
        for number in ["", "-1", "+1", " 1", "1e3", "18446744073709551616"] {
            assert!(super::number("n", number).is_err(), "{number}");
        }
        let mut switch = Params::parse(Some("a=yes")).unwrap();
        assert!(switch.is_on("a").is_err());
        assert!(Params::parse(Some(&"a&".repeat(65))).is_err());
    }

    #[test]
    fn paths_keep_plus_and_must_be_utf_8() {
        assert_eq!(decode_path("a+b%2Fc%20%C3%A9").unwrap(), "a+b/c é");
        for bad in ["%", "%4", "%zz", "a%", "%c3%28", "%é"] {
            assert!(decode_path(bad).is_err(), "{bad}");
        }
    }
}
