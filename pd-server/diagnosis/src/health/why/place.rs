//! The role of a peer under the Region's rule, as one word and as a sentence.

use scheduler::{Cause, PeerFit, PeerRole, Place, RegionFit, Surplus, TargetRole};

/// Programs may rely on these words, so they must not change.
pub const fn word(place: Place) -> &'static str {
    match place {
        Place::Kept => "voter",
        Place::ToReplace(_) => "to-replace",
        Place::Joining => "joining",
        Place::CatchingUp => "catching-up",
        Place::Demoting => "demoting",
        Place::Undecided => "undecided",
        Place::KeptApart => "kept-apart",
        Place::Surplus(_) => "surplus",
    }
}

pub fn explain(of: &PeerFit, fit: &RegionFit) -> String {
    let witness = match of.switch {
        Some(Cause::FixWitness) => "; it will become a witness",
        Some(Cause::PromoteWitnessForDown) => {
            "; it is a witness, and will receive the data because a replica is down"
        }
        Some(_) => "; it is a witness, and will become a full replica",
        None if fit.is_witness(&of.peer) => "; it is a witness and stores no data",
        None => "",
    };
    sentence(of, fit) + witness
}

fn sentence(of: &PeerFit, fit: &RegionFit) -> String {
    let (wanted, voters) = (fit.wanted, fit.voters().count);
    let is_learner = of.peer.role == PeerRole::Learner;
    let fills = if is_learner {
        "is a required learner".to_owned()
    } else {
        format!("is one of the {wanted} required voters")
    };
    let is_for_learners =
        of.rule.and_then(|nth| fit.rules().get(nth)).is_some_and(|rule| rule.role == TargetRole::Learner);
    match of.place {
        Place::Kept => fills,
        Place::ToReplace(cause) => format!("{fills}, but will be replaced because {}", why_replaced(cause)),
        Place::Joining | Place::CatchingUp if is_for_learners => {
            "a learner that replaces the one on a store that is being removed".to_owned()
        }
        Place::Joining => "a learner that is about to be promoted to voter".to_owned(),
        Place::CatchingUp => "a learner that is promoted to voter once it has caught up".to_owned(),
        Place::Demoting if is_for_learners => {
            "is being demoted, because a placement rule requires a learner on its store".to_owned()
        }
        Place::Demoting => "is being demoted by the running joint consensus change".to_owned(),
        Place::Undecided => {
            "a learner that is assessed once the joint consensus change has finished".to_owned()
        }
        Place::KeptApart => {
            "a learner that is left alone, because a label reserves its store for placement rules".to_owned()
        }
        Place::Surplus(Surplus::Down) => "surplus: it is down, and no rule needs it".to_owned(),
        Place::Surplus(Surplus::StoreLeaves) => {
            "surplus: its store is being removed, and no rule needs it".to_owned()
        }
        Place::Surplus(Surplus::ExtraVoter) => {
            format!("surplus: the least useful of {voters} voters, where {wanted} are required")
        }
        Place::Surplus(Surplus::NoPlace) if voters < wanted => {
            "surplus: a learner whose store or location fits no placement rule that needs a replica"
                .to_owned()
        }
        Place::Surplus(Surplus::NoPlace) => {
            format!("surplus: a learner, while {voters} of {wanted} voters exist")
        }
        Place::Surplus(Surplus::Silent) => {
            "surplus: a learner whose store is disconnected or on hold".to_owned()
        }
        Place::Surplus(Surplus::Behind) => {
            "surplus: a learner that is far behind and that no operator is waiting for".to_owned()
        }
    }
}

/// Why a replica has to leave. The fit has only these three causes.
const fn why_replaced(cause: Cause) -> &'static str {
    match cause {
        Cause::ReplaceDownPeer => "it is down",
        Cause::ReplaceOfflinePeer => "its store is being removed",
        _ => "its store fits no placement rule that needs a replica",
    }
}
