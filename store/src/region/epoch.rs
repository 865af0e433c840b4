//! Compares the epoch of a command with the Region's, when the command is proposed and again when it is
//! applied.

use proto::metapb::{Region, RegionEpoch};

use super::epoch_of;

/// The part of the epoch on which a command depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Reads and writes depend on the key range, so only on the version.
    Data,
    /// Splits and membership changes depend on range and peers, so on both numbers.
    Admin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochCheck {
    Current,
    /// The command's epoch is older than the Region's, or newer than this peer knows.
    Different,
}

impl EpochCheck {
    pub fn of(region: &Region, asked: &RegionEpoch, scope: Scope) -> Self {
        let now = epoch_of(region);
        let same = match scope {
            Scope::Data => now.version == asked.version,
            Scope::Admin => now == *asked,
        };
        if same { Self::Current } else { Self::Different }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table() {
        let region =
            Region { region_epoch: Some(RegionEpoch { conf_ver: 5, version: 3 }), ..Region::default() };
        use EpochCheck::{Current, Different};
        let cases = [
            ((5, 3), Current, Current),
            ((4, 3), Current, Different),
            ((6, 3), Current, Different),
            ((5, 2), Different, Different),
            ((5, 4), Different, Different),
        ];
        for ((conf_ver, version), data, admin) in cases {
            let asked = RegionEpoch { conf_ver, version };
            assert_eq!(EpochCheck::of(&region, &asked, Scope::Data), data, "{asked:?}");
            assert_eq!(EpochCheck::of(&region, &asked, Scope::Admin), admin, "{asked:?}");
        }
    }
}
