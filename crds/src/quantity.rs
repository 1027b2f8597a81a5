//! Parses Kubernetes quantities as bytes.

use std::fmt;
use std::str::FromStr;

use k8s_openapi::api::core::v1::ResourceRequirements;

/// A storage size in bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Bytes(pub u64);

/// The text is no storage size.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a storage size: write a whole number of bytes with or without a suffix, such as 10Gi or 500M")]
pub struct QuantityError(String);

/// Suffixes of integer sizes (Kubernetes' `resource.Quantity`, binary and decimal).
const SUFFIXES: [(&str, u64); 12] = [
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("Pi", 1 << 50),
    ("Ei", 1 << 60),
    ("k", 1_000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    ("P", 1_000_000_000_000_000),
    ("E", 1_000_000_000_000_000_000),
];

impl FromStr for Bytes {
    type Err = QuantityError;

    /// Parses a volume size: digits, at most one decimal point, and a suffix. Exponents and milli-units are refused,
    /// because they make no sense for a volume.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || QuantityError(text.to_owned());
        let (number, unit) = SUFFIXES
            .iter()
            .find_map(|(suffix, unit)| text.strip_suffix(suffix).map(|number| (number, *unit)))
            .unwrap_or((text, 1));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
        // Nine decimals keep the product below 2^128; Kubernetes itself keeps three.
        if whole.is_empty() || !digits(whole) || !digits(fraction) || fraction.len() > 9 {
            return Err(bad());
        }
        let whole: u128 = whole.parse().map_err(|_| bad())?;
        let scale = 10u128.pow(u32::try_from(fraction.len()).map_err(|_| bad())?);
        let fraction: u128 = if fraction.is_empty() {
            0
        } else {
            fraction.parse().map_err(|_| bad())?
        };
        let total = whole
            .checked_mul(scale)
            .and_then(|scaled| scaled.checked_add(fraction))
            .and_then(|scaled| scaled.checked_mul(u128::from(unit)))
            .ok_or_else(bad)?
            .div_ceil(scale);
        u64::try_from(total).map(Self).map_err(|_| bad())
    }
}

/// The form of every Kubernetes quantity, for schemas.
pub(crate) const QUANTITY_PATTERN: &str =
    "^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$";

/// Whether the text matches [`QUANTITY_PATTERN`].
fn is_quantity(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let suffix = unsigned.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = &unsigned[..unsigned.len() - suffix.len()];
    let is_exponent = suffix
        .strip_prefix(['e', 'E'])
        .is_some_and(|digits| digits.parse::<i32>().is_ok());
    let is_unit = ["", "n", "u", "m"].contains(&suffix) || SUFFIXES.iter().any(|(unit, _)| *unit == suffix);
    number.parse::<f64>().is_ok() && (is_unit || is_exponent)
}

/// Names the first value that is no quantity. The API server would refuse the pod, and name no field.
pub(crate) fn check_resources(path: &str, resources: Option<&ResourceRequirements>) -> Result<(), String> {
    let lists = resources
        .into_iter()
        .flat_map(|all| [("limits", &all.limits), ("requests", &all.requests)]);
    for (list, values) in lists {
        if let Some((name, value)) = values.iter().flatten().find(|(_, value)| !is_quantity(&value.0)) {
            return Err(format!(
                "{path}.{list}.{name} must be a quantity such as 1Gi or 500m, not `{}`",
                value.0
            ));
        }
    }
    Ok(())
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sizes_are_read_as_kubernetes_reads_them() {
        for (text, bytes) in [
            ("1", 1),
            ("1k", 1000),
            ("1Ki", 1024),
            ("1.5Gi", 1_610_612_736),
            ("10Gi", 10 << 30),
            ("0.1Ki", 103),
        ] {
            assert_eq!(text.parse(), Ok(Bytes(bytes)), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_is_refused_by_name() {
        for text in [
            "",
            "Gi",
            "ten",
            "10gb",
            "-1",
            "1e3",
            "5m",
            "1.2.3",
            "99999999999Ei",
            "1..0",
        ] {
            let error = text.parse::<Bytes>().unwrap_err();
            assert!(error.to_string().contains(&format!("`{text}`")), "{text}");
        }
    }

    #[test]
    fn units_of_other_programs_are_no_quantities() {
        for text in ["1GB", "1gi", "1K", "1 Gi", "Gi", "", ".", "1.2.3", "1e", "--1"] {
            assert!(!is_quantity(text), "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_the_schema_accepts_is_a_quantity(text in QUANTITY_PATTERN.trim_matches(['^', '$'])) {
            prop_assert!(is_quantity(&text));
        }

        #[test]
        fn any_text_is_read_or_refused_without_panic(text in ".{0,24}") {
            let _ = text.parse::<Bytes>();
        }

        #[test]
        fn whole_bytes_are_read_back(bytes in any::<u64>()) {
            prop_assert_eq!(Bytes(bytes).to_string().parse(), Ok(Bytes(bytes)));
        }
    }
}
