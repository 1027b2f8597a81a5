//! What one tenant may serve, by what its client was told and what was ordered. Pure.
//!
//! Each put has a new key. The moment of a backup or a swap is unknown, so the model keeps all possibilities until a read decides.

use std::collections::BTreeSet;

pub(crate) type Keys = BTreeSet<u32>;
/// What a backup may hold; empty if there is none.
pub(crate) type Saved = BTreeSet<Keys>;

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Possibility {
    keys: Keys,
    /// What the open order has replaced, if it has been carried out.
    replaced: Option<Keys>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Complete,
    Failed,
    Cancelled,
}

pub(crate) struct Model {
    possible: BTreeSet<Possibility>,
    /// Keys of writes without a response. Those may take effect at any time.
    unknown: Keys,
    ordered: Saved,
    saving: Option<Saved>,
    pub(crate) saved: Saved,
}

impl Model {
    pub(crate) fn new() -> Self {
        Self {
            possible: [Possibility::default()].into(),
            unknown: Keys::new(),
            ordered: Saved::new(),
            saving: None,
            saved: Saved::new(),
        }
    }

    /// Adds what may have happened since the client's last request.
    fn pass_time(&mut self) {
        let waiting = self.possible.iter().filter(|one| one.replaced.is_none());
        let swapped = waiting.flat_map(|old| {
            self.ordered.iter().map(|keys| Possibility {
                keys: keys.clone(),
                replaced: Some(old.keys.clone()),
            })
        });
        self.possible.extend(swapped.collect::<Vec<_>>());
        if let Some(saving) = &mut self.saving {
            saving.extend(self.possible.iter().map(|one| one.keys.clone()));
        }
    }

    fn change(&mut self, mut change: impl FnMut(&mut Possibility)) {
        for mut one in std::mem::take(&mut self.possible) {
            change(&mut one);
            self.possible.insert(one);
        }
    }

    pub(crate) fn put(&mut self, key: u32) {
        self.pass_time();
        self.change(|one| _ = one.keys.insert(key));
    }

    pub(crate) fn delete(&mut self, key: u32) {
        self.pass_time();
        self.change(|one| _ = one.keys.remove(&key));
    }

    pub(crate) fn no_response(&mut self, key: u32) {
        self.unknown.insert(key);
    }

    pub(crate) fn oldest_key(&self) -> Option<u32> {
        self.possible.first()?.keys.first().copied()
    }

    pub(crate) fn read(&mut self, keys: &Keys) -> Result<(), String> {
        self.pass_time();
        let fits = |one: &Possibility| {
            one.keys
                .symmetric_difference(keys)
                .all(|key| self.unknown.contains(key))
        };
        if !self.possible.iter().any(fits) {
            let keys = keys - &self.unknown;
            let allowed = self.possible.iter().map(|one| &one.keys - &self.unknown);
            let nearest = allowed.min_by_key(|one| (one ^ &keys).len()).unwrap_or_default();
            let (missing, extra) = (&nearest - &keys, &keys - &nearest);
            return Err(format!(
                "serves a state that is neither acknowledged nor ordered: it lacks {missing:?}, and has {extra:?} too"
            ));
        }
        self.possible.retain(fits);
        Ok(())
    }

    pub(crate) fn begin_backup(&mut self) {
        self.saving = Some(Saved::new());
    }

    pub(crate) fn end_backup(&mut self) {
        self.pass_time();
        self.saved = self.saving.take().expect("a backup has begun");
    }

    pub(crate) fn lose_unsaved(&mut self) {
        self.possible = self
            .saved
            .iter()
            .map(|keys| Possibility {
                keys: keys.clone(),
                replaced: None,
            })
            .collect();
    }

    pub(crate) fn order(&mut self, state: Saved) {
        self.ordered = state;
    }

    /// Returns what the safety copy must hold.
    pub(crate) fn end_order(&mut self, outcome: Outcome) -> Result<Saved, String> {
        self.ordered.clear();
        self.possible.retain(|one| match outcome {
            Outcome::Complete => one.replaced.is_some(),
            Outcome::Failed => one.replaced.is_none(),
            Outcome::Cancelled => true,
        });
        if self.possible.is_empty() {
            return Err(format!("the rollback is {outcome:?}, but the keys say otherwise"));
        }
        let mut replaced = Saved::new();
        self.change(|one| replaced.extend(one.replaced.take()));
        Ok(replaced)
    }
}

/// Has saved key 1, has key 2 too, and is to be rolled back.
fn ordered() -> Model {
    let mut model = Model::new();
    model.put(1);
    model.begin_backup();
    model.end_backup();
    model.put(2);
    model.order(model.saved.clone());
    model
}

#[test]
fn an_order_explains_one_swap_and_no_empty_tenant() {
    let mut model = ordered();
    model.read(&[].into()).unwrap_err();
    model.put(3);
    model.put(4);
    model.read(&[1, 3].into()).unwrap_err();
    model.read(&[1, 4].into()).unwrap();
    model.read(&[1, 2, 3, 4].into()).unwrap_err();
    model.read(&[1].into()).unwrap_err();
    assert_eq!(model.end_order(Outcome::Complete), Ok([[1, 2, 3].into()].into()));
    model.read(&[1].into()).unwrap_err();
}

#[test]
fn the_status_of_an_order_must_agree_with_the_keys() {
    for (keys, outcome) in [(Keys::from([1]), Outcome::Failed), ([1, 2].into(), Outcome::Complete)] {
        let mut model = ordered();
        model.read(&keys).unwrap();
        model.end_order(outcome).unwrap_err();
    }
}
