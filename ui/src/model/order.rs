//! Sorting of short lists.

use std::cmp::Ordering;

/// Stable insertion sort for short lists. The standard library's sort adds a lot of wasm code per
/// item type.
pub fn sort<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for end in 1..items.len() {
        let mut at = end;
        while at > 0 && compare(&items[at - 1], &items[at]) == Ordering::Greater {
            items.swap(at - 1, at);
            at -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_test_support::Random;

    use super::*;

    #[test]
    fn it_sorts_as_the_library_does() {
        let mut random = Random::new(7);
        for length in 0..40 {
            let mut items: Vec<(usize, usize)> =
                (0..length).map(|index| (random.below(16), index)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            sort(&mut items, |a, b| a.0.cmp(&b.0));
            assert_eq!(items, expected);
        }
    }
}
