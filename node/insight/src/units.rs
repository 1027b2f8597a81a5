//! Numbers for people.

use crate::series::Unit;
use bytesize::ByteSize;

/// A value with four digits: the rest is noise.
pub(crate) fn rounded(value: f64) -> f64 {
    if value == 0.0 {
        return value;
    }
    let decimals = 3 - value.abs().log10().floor() as i32;
    // Powers of ten below one are not exact.
    let power = 10_f64.powi(decimals.abs());
    if decimals < 0 {
        (value / power).round() * power
    } else {
        (value * power).round() / power
    }
}

/// Three digits at most, without zeros at the end.
fn digits(value: f64) -> String {
    let decimals = match value.abs() {
        large if large >= 99.95 => return format!("{value:.0}"),
        middle if middle >= 9.995 => 1,
        _ => 2,
    };
    let text = format!("{value:.decimals$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn bytes(value: f64) -> String {
    let sign = if value < 0.0 { "-" } else { "" };
    format!("{sign}{}", ByteSize(value.abs().round() as u64))
}

impl Unit {
    /// A value with its unit, such as `210 ms`.
    #[must_use]
    pub fn show(self, value: f64) -> String {
        match self {
            Self::PerSecond => format!("{}/s", digits(value)),
            Self::Seconds if value.abs() < 0.000_999_5 => format!("{} µs", digits(value * 1e6)),
            Self::Seconds if value.abs() < 0.999_5 => format!("{} ms", digits(value * 1e3)),
            Self::Seconds => format!("{} s", digits(value)),
            Self::Bytes => bytes(value),
            Self::BytesPerSecond => format!("{}/s", bytes(value)),
            Self::Count => digits(value),
            Self::Share => format!("{} %", digits(value * 100.0)),
            Self::Cores => match digits(value).as_str() {
                "1" => "1 core".to_owned(),
                number => format!("{number} cores"),
            },
            Self::Id => format!("{value:.0}"),
            Self::Flag if value > 0.0 => "yes".to_owned(),
            Self::Flag => "no".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits_and_a_unit() {
        for (unit, value, expected) in [
            (Unit::PerSecond, 0.2, "0.2/s"),
            (Unit::PerSecond, 12_345.6, "12346/s"),
            (Unit::Seconds, 0.000_35, "350 µs"),
            (Unit::Seconds, 0.0021, "2.1 ms"),
            (Unit::Seconds, 0.21, "210 ms"),
            (Unit::Seconds, 1.5, "1.5 s"),
            (Unit::Seconds, 0.0, "0 µs"),
            (Unit::Bytes, 512.0, "512 B"),
            (Unit::Bytes, 1023.9, "1.0 KiB"),
            (Unit::Bytes, 65.0 * 1_048_576.0, "65.0 MiB"),
            (Unit::BytesPerSecond, 2_621_440.0, "2.5 MiB/s"),
            (Unit::Count, 0.0, "0"),
            (Unit::Share, 0.123, "12.3 %"),
            (Unit::Cores, 1.0, "1 core"),
            (Unit::Cores, 0.5, "0.5 cores"),
            (Unit::Id, 12_345.0, "12345"),
            (Unit::Flag, 1.0, "yes"),
        ] {
            assert_eq!(unit.show(value), expected);
        }
    }
}
