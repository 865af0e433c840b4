//! Carries the leader priorities through a switch, by name. They wait in the permit until all members are
//! replaced, because until then the preferred members may be missing or without a vote.

use std::collections::BTreeMap;

use pd_kv::state::Txn;

use super::{Migration, Switch};
use crate::directory::member_records;

impl Migration {
    /// The priorities other than 0, by name. One that was set in this group overrides one that still waits.
    pub(crate) fn priorities(&self, switch: &Switch) -> BTreeMap<String, i32> {
        let permit = switch.open_permit().into_iter();
        let waiting = permit.flat_map(|it| &it.members).map(|old| (old.name.clone(), old.leader_priority));
        let own = self.members.directory().member_records().members.into_values();
        let own = own.map(|known| (known.member.name, known.leader_priority));
        waiting.chain(own).filter(|(_, priority)| *priority != 0).collect()
    }

    /// The writes that give the members the priorities that still wait.
    pub(super) fn apply_priorities(&self, switch: &Switch) -> Txn {
        let (records, mut txn) = (self.members.directory().member_records(), Txn::default());
        for (name, priority) in self.priorities(switch) {
            if let Some(known) = records.by_name(&name).filter(|known| known.leader_priority == 0) {
                let set = member_records::set_priority(&switch.keys, known.member.id, priority);
                txn.compares.extend(set.compares);
                txn.then.extend(set.then);
            }
        }
        txn
    }
}
