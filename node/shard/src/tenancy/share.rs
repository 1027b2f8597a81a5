//! A tenant's share of a budget of the member, by the dynamic thresholds of Choudhury and Hahne (1998).

/// A tenant may hold so many times what is still free. So one alone gets three quarters of a budget, equal tenants share nearly
/// all of it, and a small one still finds room beside large ones.
const FREE_MULTIPLE: u64 = 3;

/// The most that one of several tenants may hold of a budget of which so much is `free`.
#[must_use]
pub fn share_of(free: u64) -> u64 {
    free.saturating_mul(FREE_MULTIPLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: u64 = 1_000_000;

    /// The tenants grow in turns, until none may.
    fn fill(held: &mut [u64], others: u64) {
        let mut sum = others + held.iter().sum::<u64>();
        let mut before = None;
        while before.replace(sum) != Some(sum) {
            for own in held.iter_mut() {
                let grows = u64::from(*own < share_of(BUDGET - sum));
                (*own, sum) = (*own + grows, sum + grows);
            }
        }
    }

    #[test]
    fn each_flood_leaves_a_quarter_of_what_it_has_found() {
        let mut taken = 0;
        for expected in [750_000, 187_500, 46_875] {
            let mut flood = [0];
            fill(&mut flood, taken);
            assert_eq!(flood, [expected]);
            taken += expected;
        }
    }

    #[test]
    fn a_thousand_equal_tenants_get_nearly_all() {
        let mut held = [0; 1_000];
        fill(&mut held, 0);
        assert!(held.iter().all(|own| (999..=1_000).contains(own)), "{held:?}");
    }
}
