//! Units of the charts: how a value is written, and how an axis is divided.

use super::chart;
use crate::model::text::{grouped, size};

/// Maximum number of axis ticks above zero.
const MAX_TICKS: u32 = 3;

/// The unit of a chart's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    PerSecond,
    Millis,
    Count,
    Bytes,
}

impl Unit {
    /// Writes a value with its unit: `412 /s`, `1.25 ms`, `48,211`, `4.0 KiB`.
    #[must_use]
    pub fn text(self, value: f64) -> String {
        match self {
            Self::PerSecond => format!("{} /s", decimal(value, decimals(value).min(1))),
            Self::Millis if value >= 10_000.0 => format!("{} s", decimal(value / 1_000.0, 1)),
            Self::Millis => format!("{} ms", decimal(value, decimals(value))),
            Self::Count => decimal(value, 0),
            Self::Bytes => size(whole(value)),
        }
    }

    /// Returns the tick spacing for values up to `max`.
    #[must_use]
    pub fn tick(self, max: f64) -> f64 {
        match self {
            Self::Count => chart::tick(max, MAX_TICKS, 1.0),
            Self::PerSecond => chart::tick(max, MAX_TICKS, 0.5),
            Self::Millis => chart::tick(max, MAX_TICKS, 0.01),
            Self::Bytes => {
                let mut unit = 1.0;
                while max / unit >= 1_024.0 {
                    unit *= 1_024.0;
                }
                unit * chart::tick(max / unit, MAX_TICKS, 0.1)
            }
        }
    }

    /// Formats an axis label, with as many decimals as the tick spacing needs.
    #[must_use]
    pub fn tick_text(self, value: f64, tick: f64) -> String {
        let decimals = match tick {
            tick if tick >= 1.0 => 0,
            tick if tick >= 0.1 => 1,
            _ => 2,
        };
        match self {
            Self::PerSecond | Self::Count => decimal(value, decimals),
            Self::Millis if tick >= 1_000.0 => format!("{} s", decimal(value / 1_000.0, 0)),
            Self::Millis => format!("{} ms", decimal(value, decimals)),
            Self::Bytes => size(whole(value)),
        }
    }
}

/// Returns the decimal places needed for about three significant digits.
fn decimals(value: f64) -> u32 {
    match value {
        value if value >= 100.0 => 0,
        value if value >= 10.0 => 1,
        _ => 2,
    }
}

/// Formats a non-negative number to `decimals` places, without trailing zeros.
fn decimal(value: f64, decimals: u32) -> String {
    let scale = 10_u64.pow(decimals);
    #[expect(clippy::cast_precision_loss, reason = "at most 100")]
    let scaled = whole(value * scale as f64);
    let mut text = grouped(scaled / scale);
    let rest = scaled % scale;
    if rest > 0 {
        let digits = format!("{:0>width$}", rest, width = decimals as usize);
        text.push('.');
        text.push_str(digits.trim_end_matches('0'));
    }
    text
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "float-to-integer casts saturate"
)]
fn whole(value: f64) -> u64 {
    value.round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_with_about_three_digits() {
        assert_eq!(Unit::PerSecond.text(48_211.4), "48,211 /s");
        assert_eq!(Unit::PerSecond.text(4.5), "4.5 /s");
        assert_eq!(Unit::Millis.text(1.254), "1.25 ms");
        assert_eq!(Unit::Millis.text(12_345.0), "12.3 s");
        assert_eq!(Unit::Count.text(7.0), "7");
        assert_eq!(Unit::Bytes.text(4_096.0), "4.0 KiB");
        assert_eq!(Unit::Millis.text(0.05), "0.05 ms");
    }

    #[test]
    fn an_axis_is_divided_as_its_unit_wants() {
        assert_eq!(Unit::Count.tick_text(2.0, Unit::Count.tick(2.0)), "2");
        assert_eq!(
            Unit::Millis.tick_text(0.4, Unit::Millis.tick(0.5)),
            "0.4 ms"
        );
        let tick = Unit::Bytes.tick(3.0 * 1_048_576.0);
        assert_eq!(Unit::Bytes.tick_text(tick, tick), "1.0 MiB");
    }
}
