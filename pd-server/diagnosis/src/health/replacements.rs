//! The check for silent stores at whose address PD rejects a new store.

use api::{Check, Code, Step};
use pd_cluster::store_names;

use super::constructors::single;

/// `found` are the other checks. The stores are not listed as subjects, so that `why store` repeats this
/// check.
pub fn check(stores: &[u64], found: &[Check]) -> Option<Check> {
    let first = stores.first()?;
    let rejected = format!("PD rejects a new store at the address of {}", store_names(stores));
    let (summary, next) = if found.iter().any(|check| check.code == Code::RegionNoQuorum) {
        let advice = "regions have lost quorum, so try to restore the old data directory first";
        (format!("{rejected}; {advice}"), Step::why_store(first))
    } else {
        let advice = "if the old data is lost for good, delete the old store and start the new one again";
        (
            format!("{rejected}; {advice}"),
            Step::command(format!("pd-ctl store delete {first} --lost"), "free its address")
                .irreversible_if("its data is lost for good"),
        )
    };
    let check = single(Code::ReplacementBlocked, summary, next);
    Some(Check { count: stores.len() as u64, stores: stores.to_vec(), ..check })
}

#[cfg(test)]
mod tests {
    use super::super::constructors::bare;
    use super::*;

    #[test]
    fn a_store_that_may_have_the_last_copy_is_not_proposed_for_deletion() {
        let next = |code| Step::actions(&check(&[4], &[bare(code, String::new())]).unwrap().steps);
        assert_eq!(next(Code::RegionShort), ["pd-ctl store delete 4 --lost"]);
        assert_eq!(next(Code::RegionNoQuorum), ["pd-ctl why store 4"]);
        assert_eq!(check(&[], &[]), None);
    }
}
