//! The role of a peer under the Region's rule, as one word and as a sentence.

use scheduler::{Cause, PeerFit, Place, RegionFit, Surplus};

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
    sentence(of.place, fit) + witness
}

fn sentence(place: Place, fit: &RegionFit) -> String {
    let (wanted, voters) = (fit.wanted, fit.voters().count);
    match place {
        Place::Kept => format!("fills one of the {wanted} voters' places"),
        Place::ToReplace(Cause::ReplaceDownPeer) => {
            format!("fills one of the {wanted} voters' places until another does: it is down")
        }
        Place::ToReplace(_) => {
            format!("fills one of the {wanted} voters' places until another does: its store is being removed")
        }
        Place::Joining => "a learner that takes a voter's place next".to_owned(),
        Place::CatchingUp => "a learner that takes a voter's place once it has caught up".to_owned(),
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
        Place::Surplus(Surplus::NoPlace) => {
            format!("too many: a learner, and {voters} of {wanted} voters are there")
        }
        Place::Surplus(Surplus::Silent) => "surplus: a learner whose store is disconnected".to_owned(),
        Place::Surplus(Surplus::Behind) => {
            "too many: a learner that is far behind, and no operator brings it".to_owned()
        }
    }
}
