//! Shortens the members' names so that they fit a label and still differ.

/// Returns a label for each name, at most `room` pixels wide. A long name keeps its start, its end,
/// and each place at which it parts from another name.
#[must_use]
pub fn labels(names: &[&str], room: u32) -> Vec<String> {
    let labels: Vec<String> = names.iter().map(|it| shorten(it, names, room)).collect();
    let is_good =
        |(at, label): (usize, &String)| width(label) <= room && !labels[..at].contains(label);
    if labels.iter().enumerate().all(is_good) {
        return labels;
    }
    // Some names differ only in length, or in more places than a label can show.
    let numbered = |(name, number): (&&str, u32)| {
        let number = format!("{number}: ");
        let rest = shorten(name, &[], room.saturating_sub(width(&number)));
        number + &rest
    };
    names.iter().zip(1..).map(numbered).collect()
}

fn shorten(name: &str, others: &[&str], room: u32) -> String {
    let length = name.chars().count();
    let mut anchors = vec![0, length.saturating_sub(1)];
    for other in others {
        let same = name.chars().zip(other.chars()).take_while(|(a, b)| a == b);
        anchors.push(same.count().min(anchors[1]));
    }
    let mut label = name.to_owned();
    // Each round keeps one character less on both sides of every anchor.
    for reach in (0..length / 2).rev() {
        if width(&label) <= room {
            break;
        }
        let is_near = |at: usize| anchors.iter().any(|anchor| anchor.abs_diff(at) <= reach);
        label.clear();
        for (at, letter) in name.chars().enumerate() {
            if is_near(at) {
                label.push(letter);
            } else if is_near(at - 1) {
                label.push('…');
            }
        }
    }
    label
}

/// Estimates the width of a text in the labels' font, in pixels. It errs on the wide side.
fn width(text: &str) -> u32 {
    let of = |letter| match letter {
        'i' | 'j' | 'l' | '.' | ':' | ' ' => 5,
        'f' | 'r' | 't' | '-' | '1' => 7,
        'm' | 'w' | '…' => 13,
        'a'..='z' => 9,
        '0'..='9' | '_' => 10,
        'A'..='L' | 'N'..='V' | 'X'..='Z' => 12,
        _ => 16,
    };
    text.chars().map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_fits_stays_whole() {
        let names = ["conclave-prod-eu-west-1a", "localhost:12100", "n", ""];
        assert_eq!(labels(&names, 213), names);
    }

    #[test]
    fn a_long_name_loses_its_middle() {
        assert_eq!(
            labels(
                &["conclave-prod-eu-west-1a", "conclave-prod-eu-west-1b"],
                160
            ),
            ["conclave…-west-1a", "conclave…-west-1b"]
        );
    }

    #[test]
    fn a_difference_in_the_middle_stays() {
        let name = |n| format!("conclave-production-{n}.storage.example.com:12100");
        let labels = labels(&[&name(1), &name(2)], 213);
        assert!(labels[0].starts_with("conc") && labels[0].ends_with("2100"));
        assert!(labels[0].contains("n-1.s") && labels[1].contains("n-2.s"));
    }

    #[test]
    fn labels_always_fit_and_differ() {
        let patterns: [fn(usize) -> String; 7] = [
            |n| format!("{n}-conclave-production.storage.example.com"),
            |n| format!("conclave-production.storage.example.com:{}", 12_100 + n),
            |n| format!("conclave-zone-{}-production-rack-{}-storage", n % 3, n / 3),
            |n| "W".repeat(100 + n),
            |n| format!("{}b{}", "a".repeat(n * 9), "a".repeat(100 - n * 9)),
            |n| format!("東京データセンター{n}号機のストレージノード"),
            |n| format!("{}{}", "…".repeat(n), "x".repeat(40)),
        ];
        for (pattern, count) in patterns
            .iter()
            .flat_map(|it| (1..=11).map(move |n| (it, n)))
        {
            let names: Vec<_> = (0..count).map(pattern).collect();
            let labels = labels(&names.iter().map(String::as_str).collect::<Vec<_>>(), 160);
            for (at, label) in labels.iter().enumerate() {
                assert!(width(label) <= 160, "{label}");
                assert!(!labels[..at].contains(label), "{labels:?}");
            }
        }
    }
}
