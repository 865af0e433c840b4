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
        Some(Cause::FixWitness) => "; it is to become a witness",
        Some(Cause::PromoteWitnessForDown) => {
            "; it is a witness, and is to get the data because a replica is down"
        }
        Some(_) => "; it is a witness, and is to become a full replica",
        None if fit.is_witness(&of.peer) => "; it is a witness and stores no data",
        None => "",
    };
    sentence(of, fit) + witness
}

fn sentence(of: &PeerFit, fit: &RegionFit) -> String {
    let (wanted, voters) = (fit.wanted, fit.voters().count);
    let is_learner = of.peer.role == PeerRole::Learner;
    let fills = if is_learner {
        "fills a learner's place".to_owned()
    } else {
        format!("fills one of the {wanted} voters' places")
    };
    let is_for_learners =
        of.rule.and_then(|nth| fit.rules().get(nth)).is_some_and(|rule| rule.role == TargetRole::Learner);
    match of.place {
        Place::Kept => fills,
        Place::ToReplace(cause) => format!("{fills} until another does: {}", why_replaced(cause)),
        Place::Joining | Place::CatchingUp if is_for_learners => {
            "a learner that replaces the one on a store that is being removed".to_owned()
        }
        Place::Joining => "a learner that takes a voter's place next".to_owned(),
        Place::CatchingUp => "a learner that takes a voter's place once it has caught up".to_owned(),
        Place::Demoting if is_for_learners => {
            "gives its vote up, because a placement rule asks for a learner on its store".to_owned()
        }
        Place::Demoting => "gives its vote up with the joint change under way".to_owned(),
        Place::Undecided => "a learner that is judged when the joint change is over".to_owned(),
        Place::KeptApart => {
            "a learner that is left alone: a label keeps its store for placement rules".to_owned()
        }
        Place::Surplus(Surplus::Down) => "too many: it is down, and no place needs it".to_owned(),
        Place::Surplus(Surplus::StoreLeaves) => {
            "surplus: its store is being removed, and no place needs it".to_owned()
        }
        Place::Surplus(Surplus::ExtraVoter) => {
            format!("too many: {voters} voters, {wanted} are wanted, and it is needed least")
        }
        Place::Surplus(Surplus::NoPlace) if voters < wanted => {
            "surplus: a learner whose store or location no placement rule with an empty place allows"
                .to_owned()
        }
        Place::Surplus(Surplus::NoPlace) => {
            format!("too many: a learner, and {voters} of {wanted} voters are there")
        }
        Place::Surplus(Surplus::Silent) => "surplus: a learner whose store is disconnected".to_owned(),
        Place::Surplus(Surplus::Behind) => {
            "too many: a learner that is far behind, and no operator brings it".to_owned()
        }
    }
}

/// Why a replica has to leave. The fit has only these three causes.
const fn why_replaced(cause: Cause) -> &'static str {
    match cause {
        Cause::ReplaceDownPeer => "it is down",
        Cause::ReplaceOfflinePeer => "its store is being removed",
        _ => "no placement rule with an empty place allows its store",
    }
}
