//! The record of a keyspace.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use prost::Message;
use proto::keyspacepb::{self as wire, keyspace_meta};

use super::{DEFAULT_KEYSPACE_ID, KeyspaceError};

/// The highest keyspace ID. IDs have 24 bits.
pub const KEYSPACE_ID_MAX: u32 = 0xff_ffff;

/// Setting of a keyspace that says who collects its garbage, and the value for a keyspace that does it
/// itself.
const GC_MANAGEMENT: &str = "gc_management_type";
const GC_BY_ITSELF: &str = "keyspace_level";
const GC_BY_ITSELF_IN_V8: &str = "keyspace_level_gc";
/// Setting of a keyspace that says which of its key ranges has Regions of its own.
const REGION_BOUNDS: &str = "region_bound_type";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyspace {
    pub id: u32,
    pub name: String,
    pub state: KeyspaceState,
    /// In seconds since 1970.
    pub created_at_s: i64,
    /// In seconds since 1970.
    pub state_changed_at_s: i64,
    /// Settings for the programs that use the keyspace.
    pub config: BTreeMap<String, String>,
}

/// A keyspace is disabled, then archived, then a tombstone. Only a disabled one can be enabled again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyspaceState {
    Enabled,
    Disabled,
    Archived,
    Tombstone,
}

impl Keyspace {
    /// True if the keyspace has a garbage collector and safe points of its own.
    pub fn collects_own_garbage(&self) -> bool {
        self.config.get(GC_MANAGEMENT).is_some_and(|by| by == GC_BY_ITSELF)
    }

    /// Gives an older keyspace with a garbage collector of its own the setting that says so. Returns whether
    /// it did.
    pub fn note_own_garbage(&mut self, has_own_safe_point: bool) -> bool {
        let is_own = match self.config.get(GC_MANAGEMENT) {
            Some(by) => by == GC_BY_ITSELF_IN_V8,
            None => has_own_safe_point || self.config.get("safe_point_version").is_some_and(|it| it == "v2"),
        };
        if is_own {
            self.config.insert(GC_MANAGEMENT.to_owned(), GC_BY_ITSELF.to_owned());
        }
        is_own
    }

    /// Moves the keyspace to another state, if that may follow the present one.
    pub fn move_to(&mut self, to: KeyspaceState, now_s: i64) -> Result<(), KeyspaceError> {
        use KeyspaceState::{Archived, Disabled, Enabled, Tombstone};
        if self.id == DEFAULT_KEYSPACE_ID {
            return Err(KeyspaceError::Default);
        }
        match (self.state, to) {
            (from, to) if from == to => {}
            (Enabled, Disabled) | (Disabled, Enabled | Archived) | (Archived, Tombstone) => {
                self.state = to;
                self.state_changed_at_s = now_s;
            }
            (from, to) => return Err(KeyspaceError::State { from, to }),
        }
        Ok(())
    }

    /// Sets and removes settings, if the present ones are as `expected`. `None` means that a setting does not
    /// exist.
    pub fn configure(
        &mut self,
        changes: &BTreeMap<String, Option<String>>,
        expected: &BTreeMap<String, Option<String>>,
    ) -> Result<(), KeyspaceError> {
        if !matches!(self.state, KeyspaceState::Enabled | KeyspaceState::Disabled) {
            return Err(KeyspaceError::Frozen(self.state));
        }
        for (key, value) in expected {
            let failed = match (value, self.config.get(key)) {
                (None, Some(_)) => format!("{key} must be absent"),
                (Some(_), None) => format!("{key} does not exist"),
                (Some(value), Some(found)) if value != found => {
                    format!("key={key} expected={value} actual={found}")
                }
                _ => continue,
            };
            return Err(KeyspaceError::Precondition(failed));
        }
        let before = self.clone();
        for (key, value) in changes {
            match value {
                Some(value) => self.config.insert(key.clone(), value.clone()),
                None => self.config.remove(key),
            };
        }
        // The setting is fixed, because the safe points belong to the garbage collector that has set them.
        let has_old_word =
            |of: &Self| of.config.get(GC_MANAGEMENT).is_some_and(|by| by == GC_BY_ITSELF_IN_V8);
        if self.collects_own_garbage() != before.collects_own_garbage()
            || has_old_word(self) && !has_old_word(&before)
        {
            return Err(KeyspaceError::Fixed(GC_MANAGEMENT));
        }
        if self.config.get(REGION_BOUNDS) != before.config.get(REGION_BOUNDS) {
            return Err(KeyspaceError::Fixed(REGION_BOUNDS));
        }
        Ok(())
    }

    pub fn encode(&self) -> Bytes {
        wire::KeyspaceMeta::from(self.clone()).encode_to_vec().into()
    }

    pub fn decode(record: &[u8]) -> Result<Self, prost::DecodeError> {
        wire::KeyspaceMeta::decode(record).map(Self::from)
    }
}

impl From<wire::KeyspaceMeta> for Keyspace {
    fn from(meta: wire::KeyspaceMeta) -> Self {
        let state = meta.state().into();
        let id = match meta.keyspace {
            Some(keyspace_meta::Keyspace::Id(id)) => id,
            Some(keyspace_meta::Keyspace::KeyspaceIdentity(_)) | None => 0,
        };
        Self {
            id,
            name: meta.name,
            state,
            created_at_s: meta.created_at,
            state_changed_at_s: meta.state_changed_at,
            config: meta.config.into_iter().collect(),
        }
    }
}

impl From<wire::KeyspaceState> for KeyspaceState {
    fn from(state: wire::KeyspaceState) -> Self {
        match state {
            wire::KeyspaceState::Enabled => Self::Enabled,
            wire::KeyspaceState::Disabled => Self::Disabled,
            wire::KeyspaceState::Archived => Self::Archived,
            wire::KeyspaceState::Tombstone => Self::Tombstone,
        }
    }
}

impl From<Keyspace> for wire::KeyspaceMeta {
    fn from(keyspace: Keyspace) -> Self {
        let state = match keyspace.state {
            KeyspaceState::Enabled => wire::KeyspaceState::Enabled,
            KeyspaceState::Disabled => wire::KeyspaceState::Disabled,
            KeyspaceState::Archived => wire::KeyspaceState::Archived,
            KeyspaceState::Tombstone => wire::KeyspaceState::Tombstone,
        };
        Self {
            keyspace: Some(keyspace_meta::Keyspace::Id(keyspace.id)),
            name: keyspace.name,
            state: state.into(),
            created_at: keyspace.created_at_s,
            state_changed_at: keyspace.state_changed_at_s,
            config: keyspace.config.into_iter().collect(),
        }
    }
}

impl KeyspaceState {
    const ALL: [Self; 4] = [Self::Enabled, Self::Disabled, Self::Archived, Self::Tombstone];

    /// The state with this name, in any letter case.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name().eq_ignore_ascii_case(name))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Enabled => "ENABLED",
            Self::Disabled => "DISABLED",
            Self::Archived => "ARCHIVED",
            Self::Tombstone => "TOMBSTONE",
        }
    }
}

impl fmt::Display for KeyspaceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use KeyspaceState::{Archived, Disabled, Enabled, Tombstone};

    use super::*;

    fn keyspace(config: &[(&str, &str)]) -> Keyspace {
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Keyspace { id: 7, name: "ks".into(), state: Enabled, created_at_s: 5, state_changed_at_s: 5, config }
    }

    fn changes(changes: &[(&str, Option<&str>)]) -> BTreeMap<String, Option<String>> {
        changes.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned))).collect()
    }

    #[test]
    fn a_state_follows_the_one_before_it() {
        let mut keyspace = keyspace(&[]);
        for (to, allowed) in [
            (Archived, false),
            (Disabled, true),
            (Enabled, true),
            (Disabled, true),
            (Tombstone, false),
            (Archived, true),
            (Enabled, false),
            (Archived, true),
            (Tombstone, true),
            (Disabled, false),
        ] {
            let from = keyspace.state;
            let moved = keyspace.move_to(to, 9);
            assert_eq!(moved, if allowed { Ok(()) } else { Err(KeyspaceError::State { from, to }) });
            assert_eq!(keyspace.state, if allowed { to } else { from });
        }
        assert_eq!(keyspace.state_changed_at_s, 9);
        let mut default = Keyspace { id: DEFAULT_KEYSPACE_ID, ..keyspace };
        assert_eq!(default.move_to(Tombstone, 9), Err(KeyspaceError::Default));
    }

    #[test]
    fn settings_change_only_as_expected() {
        let start = keyspace(&[("a", "1"), ("b", "2")]);
        let edit = |set: &[_], expected: &[_]| {
            let mut keyspace = start.clone();
            keyspace.configure(&changes(set), &changes(expected)).map(|()| keyspace.config)
        };
        let done = edit(&[("a", None), ("c", Some("3"))], &[("a", Some("1")), ("c", None)]);
        assert_eq!(done, Ok(keyspace(&[("b", "2"), ("c", "3")]).config));
        for (expected, text) in [
            (("a", None), "a must be absent"),
            (("c", Some("3")), "c does not exist"),
            (("a", Some("2")), "key=a expected=2 actual=1"),
        ] {
            let refused = edit(&[("a", None)], &[expected]);
            assert_eq!(refused, Err(KeyspaceError::Precondition(text.into())));
        }
    }

    #[test]
    fn some_settings_are_fixed_at_the_creation() {
        let mut own = keyspace(&[(GC_MANAGEMENT, GC_BY_ITSELF)]);
        let none = BTreeMap::new();
        assert_eq!(
            own.configure(&changes(&[(GC_MANAGEMENT, None)]), &none),
            Err(KeyspaceError::Fixed(GC_MANAGEMENT))
        );
        for word in [GC_BY_ITSELF, GC_BY_ITSELF_IN_V8] {
            let by_itself = changes(&[(GC_MANAGEMENT, Some(word))]);
            assert_eq!(keyspace(&[]).configure(&by_itself, &none), Err(KeyspaceError::Fixed(GC_MANAGEMENT)));
        }
        let mut archived = Keyspace { state: Archived, ..keyspace(&[]) };
        assert_eq!(archived.configure(&none, &none), Err(KeyspaceError::Frozen(Archived)));
    }

    #[test]
    fn a_record_survives_its_encoding() {
        for state in KeyspaceState::ALL {
            let keyspace = Keyspace { state, ..keyspace(&[(GC_MANAGEMENT, GC_BY_ITSELF)]) };
            assert!(keyspace.collects_own_garbage());
            assert_eq!(Keyspace::decode(&keyspace.encode()), Ok(keyspace));
        }
        assert!(Keyspace::decode(b"\xff").is_err());
    }
}
