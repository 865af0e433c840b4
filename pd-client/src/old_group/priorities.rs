//! The leader priorities of tikv/pd's members. They are stored under the members' IDs, which a switch changes,
//! so they move by name.

use std::collections::BTreeMap;

use proto::mvccpb::KeyValue;
use proto::pdpb::Member;

use super::{OldGroup, RETURNED, put, unchanged};
use crate::Result;

impl OldGroup {
    /// The members of this group, each with the priority that it has in these records.
    pub fn members_with_priorities(&self, records: &[KeyValue]) -> Vec<Member> {
        let with_priority = |member: &Member| {
            let key = self.priority_key(member);
            let record = records.iter().find(|record| record.key == key);
            let priority = record.and_then(|record| std::str::from_utf8(&record.value).ok()?.parse().ok());
            Member { leader_priority: priority.unwrap_or(0), ..member.clone() }
        };
        self.members.iter().map(with_priority).collect()
    }

    /// Gives members the priorities that their names had before a hand-back. One that has been set since
    /// stays, so this can be repeated.
    pub async fn restore_priorities(&self, priorities: &BTreeMap<String, i32>) -> Result<()> {
        for member in &self.members {
            let Some(priority) = priorities.get(&member.name) else { continue };
            let key = self.priority_key(member);
            let returned = self.get(self.under(RETURNED)).await?.map_or(0, |record| record.mod_revision);
            let written = self.get(key.clone()).await?.map_or(0, |record| record.mod_revision);
            if written <= returned {
                self.txn([unchanged(key.clone(), written)], vec![put(key, priority.to_string())]).await?;
            }
        }
        Ok(())
    }

    fn priority_key(&self, member: &Member) -> String {
        self.under(&format!("member/{}/leader_priority", member.member_id))
    }
}
