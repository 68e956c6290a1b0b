//! Extracts numbers from test output.

use super::table::Bar;

/// Returns whether the numbers in the lines meet the threshold; false if there are none.
pub(super) fn reaches(bar: Bar, lines: &[&str]) -> bool {
    figure(bar, lines).is_some_and(|figure| match bar {
        Bar::Least(least, ..) => figure >= least,
        Bar::Most(most, ..) => figure <= most,
    })
}

/// Returns the measured figure with its label, such as `1,002 kills`.
pub(super) fn labelled(bar: Bar, lines: &[&str]) -> Option<String> {
    let (Bar::Least(_, _, label) | Bar::Most(_, _, label)) = bar;
    Some(label.replace("{}", &grouped(figure(bar, lines)?)))
}

/// Says how a figure misses its threshold; `None` if it reaches it.
pub(super) fn shortfall(bar: Bar, lines: &[&str]) -> Option<String> {
    let (side, bound) = match bar {
        Bar::Least(least, ..) => ("the target is", least),
        Bar::Most(most, ..) => ("the limit is", most),
    };
    let figure = labelled(bar, lines).filter(|_| !reaches(bar, lines))?;
    Some(format!(" ({figure}; {side} {})", grouped(bound)))
}

fn grouped(number: f64) -> String {
    let mut digits = number.to_string();
    let whole = digits.find('.').unwrap_or(digits.len());
    for at in (1..whole.saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// Returns the number that is compared with the threshold.
fn figure(bar: Bar, lines: &[&str]) -> Option<f64> {
    let numbers = |pattern| lines.iter().flat_map(move |line| numbers(line, pattern));
    match bar {
        Bar::Least(_, pattern, _) => numbers(pattern).reduce(|sum, next| sum + next),
        Bar::Most(_, pattern, _) => numbers(pattern).reduce(f64::max),
    }
}

/// Returns the numbers that match the pattern's `{}` placeholder.
fn numbers<'a>(line: &'a str, pattern: &'a str) -> Vec<f64> {
    let (before, after) = pattern.split_once("{}").unwrap_or((pattern, ""));
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(start) = line[at..].find(|c: char| c.is_ascii_digit()) {
        let start = at + start;
        let rest = &line[start..];
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.');
        let number = rest[..end.unwrap_or(rest.len())].trim_end_matches('.');
        at = start + number.len();
        let is_whole = !line[..start].ends_with(|c: char| c.is_alphanumeric() || c == '.');
        if is_whole && line[..start].ends_with(before) && line[at..].starts_with(after) {
            found.extend(number.parse::<f64>().ok());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stand_where_the_pattern_says() {
        let line = "5 kills: p50 12 ms, max 12.5 ms; 0 of 300 writes lost, max 7 ms.";
        assert_eq!(numbers(line, "{} kills"), [5.0]);
        assert_eq!(numbers(line, "max {} ms"), [12.5, 7.0]);
        assert_eq!(numbers(line, "0 of {} writes"), [300.0]);
        assert_eq!(numbers(line, "{} lost"), Vec::<f64>::new());
        assert_eq!(numbers("15 kills", "5 {}"), Vec::<f64>::new());
    }

    #[test]
    fn a_bar_is_reached_by_all_together_or_by_the_worst() {
        let lines = ["3 grants, max 4 ms", "chaos: 4 grants, max 9 ms"];
        assert!(reaches(Bar::Least(7.0, "{} grants", ""), &lines));
        assert!(!reaches(Bar::Least(8.0, "{} grants", ""), &lines));
        assert!(reaches(Bar::Most(9.0, "max {} ms", ""), &lines));
        assert!(!reaches(Bar::Most(8.9, "max {} ms", ""), &lines));
        assert!(!reaches(Bar::Most(9.0, "p99 {} ms", ""), &lines));
    }

    #[test]
    fn a_missed_threshold_is_named() {
        let missed = |line| shortfall(Bar::Most(1_000.0, "max {}", "{} ms"), &[line]);
        assert_eq!(
            missed("max 1001").unwrap(),
            " (1,001 ms; the limit is 1,000)"
        );
        assert_eq!(missed("max 1000"), None);
    }

    #[test]
    fn a_figure_is_shown_with_its_label() {
        let shown = |line| labelled(Bar::Least(1.0, "{} cuts", "{} power cuts"), &[line]);
        assert_eq!(shown("1234567 cuts").unwrap(), "1,234,567 power cuts");
        assert_eq!(shown("123.5 cuts").unwrap(), "123.5 power cuts");
        assert_eq!(shown("nothing"), None);
    }
}
