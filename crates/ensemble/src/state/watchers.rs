//! The connections that watch one path, each with a bit set of its watch types.
//!
//! Invariant: the cost of an operation does not grow with the number of unaffected watchers.
use super::watches::WatcherId;
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// The bits of the watch kinds.
const KINDS: [u8; 4] = [1, 2, 4, 8];
/// The maximum number of watchers that are searched linearly.
const FEW_MAX: usize = 32;

/// The watchers of each of [`KINDS`].
type ByKind = [BTreeSet<WatcherId>; KINDS.len()];

/// The watchers of a path. Most paths have one, but a service discovery path may be watched by every client of the node.
pub(super) enum Watchers {
    /// Every entry has at least one bit set.
    Few(SmallVec<[(WatcherId, u8); 1]>),
    Many(Box<ByKind>),
}

impl Default for Watchers {
    fn default() -> Watchers {
        Watchers::Few(SmallVec::new())
    }
}

impl Watchers {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Watchers::Few(few) => few.is_empty(),
            Watchers::Many(sets) => sets.iter().all(BTreeSet::is_empty),
        }
    }

    /// A watcher's bits; 0 for an unknown watcher.
    pub(super) fn bits(&self, id: WatcherId) -> u8 {
        match self {
            Watchers::Few(few) => few.iter().find(|(other, _)| *other == id).map_or(0, |(_, bits)| *bits),
            Watchers::Many(sets) => bits_in(sets, id),
        }
    }

    /// Sets these bits for a watcher, and returns its previous bits.
    pub(super) fn add(&mut self, id: WatcherId, added: u8) -> u8 {
        let few = match self {
            Watchers::Few(few) => few,
            Watchers::Many(sets) => return change(sets, id, added, |set| !set.insert(id)),
        };
        if let Some((_, bits)) = few.iter_mut().find(|(other, _)| *other == id) {
            return std::mem::replace(bits, *bits | added);
        }
        few.push((id, added));
        if few.len() > FEW_MAX {
            *self = Watchers::Many(Box::new(KINDS.map(|kind| having(few, kind).collect())));
        }
        0
    }

    /// Clears these bits for a watcher, and returns its previous bits.
    pub(super) fn take(&mut self, id: WatcherId, taken: u8) -> u8 {
        match self {
            Watchers::Few(few) => {
                let Some(place) = few.iter().position(|(other, _)| *other == id) else { return 0 };
                let (_, before) = few.swap_remove(place);
                few.extend((before & !taken != 0).then_some((id, before & !taken)));
                before
            }
            Watchers::Many(sets) => change(sets, id, taken, |set| set.remove(&id)),
        }
    }

    /// Clears these bits for all watchers. Calls `lost` for each change, with the watcher's bits before and after it.
    pub(super) fn take_from_all(&mut self, taken: u8, mut lost: impl FnMut(WatcherId, u8, u8)) {
        match self {
            Watchers::Few(few) => few.retain(|(id, bits)| {
                if *bits & taken != 0 {
                    lost(*id, *bits, *bits & !taken);
                }
                *bits &= !taken;
                *bits != 0
            }),
            Watchers::Many(sets) => {
                for (place, kind) in KINDS.into_iter().enumerate().filter(|(_, kind)| kind & taken != 0) {
                    for id in std::mem::take(&mut sets[place]) {
                        let left = bits_in(sets, id);
                        lost(id, left | kind, left);
                    }
                }
            }
        }
    }

    /// Appends the watchers that have any of these bits, in any order and possibly once per bit.
    pub(super) fn list(&self, wanted: u8, ids: &mut Vec<WatcherId>) {
        match self {
            Watchers::Few(few) => ids.extend(having(few, wanted)),
            Watchers::Many(sets) => {
                for (set, _) in sets.iter().zip(KINDS).filter(|(_, kind)| kind & wanted != 0) {
                    ids.extend(set);
                }
            }
        }
    }
}

fn having(few: &[(WatcherId, u8)], wanted: u8) -> impl Iterator<Item = WatcherId> {
    few.iter().filter(move |(_, bits)| bits & wanted != 0).map(|(id, _)| *id)
}

fn bits_in(sets: &ByKind, id: WatcherId) -> u8 {
    sets.iter().zip(KINDS).filter(|(set, _)| set.contains(&id)).map(|(_, kind)| kind).sum()
}

/// Calls `edit` on the set of each of these bits; it returns whether the watcher was in the set. Returns the watcher's previous
/// bits.
fn change(sets: &mut ByKind, id: WatcherId, bits: u8, edit: impl Fn(&mut BTreeSet<WatcherId>) -> bool) -> u8 {
    let had = |(set, kind): (&mut BTreeSet<WatcherId>, u8)| {
        let was_in = if kind & bits != 0 { edit(set) } else { set.contains(&id) };
        was_in.then_some(kind)
    };
    sets.iter_mut().zip(KINDS).filter_map(had).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_representations_match_a_simple_model() {
        for size in [1, FEW_MAX, 10 * FEW_MAX] {
            let (mut audience, mut model) = (Watchers::default(), vec![0_u8; size]);
            let mut state = 2181_u64;
            let mut draw = |bound: usize| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 33) as usize % bound
            };
            for _ in 0..3_000 {
                let (who, bits) = (draw(size), 1 + draw(15) as u8);
                let (id, before) = (WatcherId(who as u64), model[who]);
                match draw(100) {
                    0 => {
                        let expected: Vec<u8> = model.iter().map(|own| own & !bits).collect();
                        audience.take_from_all(bits, |id, before, after| {
                            assert_eq!(std::mem::replace(&mut model[id.0 as usize], after), before);
                        });
                        assert_eq!(model, expected);
                    }
                    1..50 => {
                        assert_eq!(audience.add(id, bits), before);
                        model[who] |= bits;
                    }
                    _ => {
                        assert_eq!(audience.take(id, bits), before);
                        model[who] &= !bits;
                    }
                }
                assert_eq!(audience.bits(id), model[who]);
                assert_eq!(audience.is_empty(), model.iter().all(|own| *own == 0));
                let mut listed = Vec::new();
                audience.list(bits, &mut listed);
                let expected = (0..).zip(&model).filter(|(_, own)| *own & bits != 0);
                assert!(BTreeSet::from_iter(listed).into_iter().eq(expected.map(|(who, _)| WatcherId(who))));
            }
            assert_eq!(matches!(audience, Watchers::Many(_)), size > FEW_MAX);
        }
    }
}
