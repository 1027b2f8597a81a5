//! Reports last copies that are to leave their members. The scheduler moves them.

use althing_crds::names::{ANNOTATION_EVACUATE, volume_of};

use crate::Reason;
use crate::cluster::advice::{Action, Advice, Correction, Precondition};
use crate::cluster::disruption::holds_deleted_volume;
use crate::cluster::planner::Draft;
use crate::model::Volume;

/// Reports the members that still have a last copy, although their claims ask for an evacuation.
pub(crate) fn tell_pending(draft: &mut Draft<'_>) {
    let state = draft.observed;
    let is_asked = |ordinal: &&_| {
        state
            .slots
            .get(*ordinal)
            .is_some_and(|slot| slot.volume == Volume::Present)
    };
    let asked: Vec<_> = state.evacuating.iter().filter(is_asked).copied().collect();
    for ordinal in &asked {
        let Some(group) = draft.judge.only_copy(*ordinal).filter(|_| draft.is_desired(*ordinal)) else {
            continue;
        };
        let name = draft.name(*ordinal);
        let claim = volume_of(&name);
        let finding =
            format!("{name} has the only copy of {group}, and {claim} has the annotation {ANNOTATION_EVACUATE}");
        if draft.judge.has_home() {
            draft.wait(&name, Reason::Draining, format!("{finding}: the copy is moving"));
            continue;
        }
        let end = |ordinal| draft.command(Action::EndEvacuation, ordinal, Precondition::None);
        let advice = if draft.desired.members == 1 {
            vec![Advice::Correct(Correction::Members), end(*ordinal)]
        } else {
            let mut others = asked.iter().copied().filter(|other| other != ordinal);
            Vec::from_iter(others.find(|other| state.serves(*other)).map(end))
        };
        let finding = format!("{finding}, but no member without it serves clients");
        let message = draft.advise(&finding, advice);
        draft.wait(&name, Reason::NoHome, message);
        return;
    }
}

/// Reports the volumes that go with their pods, while a pause keeps their data from moving.
pub(crate) fn tell_paused(draft: &mut Draft<'_>) {
    let deleted = draft
        .observed
        .slots
        .iter()
        .filter(|(_, slot)| holds_deleted_volume(slot));
    for (ordinal, _) in deleted {
        let name = draft.name(*ordinal);
        let loss = draft.judge.loss(*ordinal).map(|loss| format!(", and {name} {loss}"));
        let finding = format!(
            "the volume of {name} is being deleted{}. Do not restart {name} or drain its node: nothing moves during the pause",
            loss.unwrap_or_default()
        );
        let message = draft.advise(&finding, [Advice::Correct(Correction::Paused)]);
        draft.wait(&name, Reason::VolumesDeleted, message);
    }
}
