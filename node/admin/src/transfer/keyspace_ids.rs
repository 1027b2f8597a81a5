//! Keyspace ids in a Job's report, of which Kubernetes may keep only 3,072 bytes. Each id is written as its distance from the one
//! before, in decimal, with the last digit as a letter from a to j.

/// Writes ids, which must be in ascending order.
pub(super) fn pack(ids: impl IntoIterator<Item = u32>) -> String {
    let (mut text, mut last) = (String::new(), 0);
    for id in ids {
        let distance = id.saturating_sub(last);
        if distance >= 10 {
            text += &(distance / 10).to_string();
        }
        text.extend(char::from_digit(10 + distance % 10, 20));
        last = id;
    }
    text
}

/// Reads what [`pack`] has written; `None` if it is something else.
pub(super) fn unpack(text: &str) -> Option<Vec<u32>> {
    let (mut ids, mut distance) = (Vec::<u32>::new(), 0_u32);
    for letter in text.chars() {
        let digit = letter.to_digit(20)?;
        distance = distance.checked_mul(10)?.checked_add(digit % 10)?;
        if digit >= 10 {
            ids.push(ids.last().unwrap_or(&0).checked_add(std::mem::take(&mut distance))?);
        }
    }
    Some(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_ids_fit_a_report_after_a_hundred_thousand_keyspaces_have_come_and_gone() {
        for ids in [
            vec![],
            vec![0, 9, 19, 119, u32::MAX],
            (0..1000).map(|id| id * 99).collect(),
        ] {
            let text = pack(ids.iter().copied());
            assert!(text.len() <= 2000, "{}", text.len());
            assert_eq!(unpack(&text), Some(ids));
        }
        assert_eq!(unpack("1z"), None);
    }
}
