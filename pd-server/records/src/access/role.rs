//! The roles of callers, and what a request can require.

use std::fmt;

/// The access that a request requires. Most variants name a [`CallerRole`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Probes and logins are open to everybody.
    Nothing,
    Read,
    Operate,
    Admin,
    Store,
    Member,
    /// Any role or permission. The handler then checks the keys in the request.
    Keys,
    /// The role `operate`, or a permission to write keys.
    Writes,
    /// Open to everybody, but only for keys that the role `operate` may use.
    OpenKeys,
}

/// The role of a caller. Stores and members have roles of their own, so that the certificate of a client
/// cannot pose as one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerRole {
    /// See everything except users and the audit log.
    Read,
    /// Make the changes that databases and daily operation need.
    Operate,
    /// Also make changes that can lose data or lock others out: those of stores, members, users and
    /// timestamps.
    Admin,
    Store,
    Member,
}

impl Need {
    /// The lowest role that meets this need.
    pub fn role(self) -> CallerRole {
        match self {
            Self::Nothing | Self::OpenKeys | Self::Read | Self::Keys => CallerRole::Read,
            Self::Operate | Self::Writes => CallerRole::Operate,
            Self::Admin => CallerRole::Admin,
            Self::Store => CallerRole::Store,
            Self::Member => CallerRole::Member,
        }
    }
}

impl CallerRole {
    pub const ALL: [Self; 5] = [Self::Read, Self::Operate, Self::Admin, Self::Store, Self::Member];

    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Admin => "admin",
            Self::Store => "store",
            Self::Member => "member",
        }
    }

    /// The role with this name, for people and programs that are neither a store nor a member.
    pub fn of_client(name: &str) -> Option<Self> {
        [Self::Read, Self::Operate, Self::Admin].into_iter().find(|role| role.name() == name)
    }

    pub fn includes(self, needed: Self) -> bool {
        match self {
            Self::Read => needed == Self::Read,
            Self::Operate => matches!(needed, Self::Read | Self::Operate),
            Self::Admin => matches!(needed, Self::Read | Self::Operate | Self::Admin),
            // Stores hold back garbage collection and write keys for log backups, as clients do.
            Self::Store => matches!(needed, Self::Read | Self::Operate | Self::Store),
            // Members forward the requests of all others.
            Self::Member => true,
        }
    }
}

impl fmt::Display for CallerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::CallerRole;

    #[test]
    fn only_a_store_and_a_member_may_do_what_a_store_does() {
        let holders = |needed: CallerRole| {
            let roles = CallerRole::ALL.into_iter().filter(|role| role.includes(needed));
            roles.map(CallerRole::name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(holders(CallerRole::Read), "read operate admin store member");
        assert_eq!(holders(CallerRole::Operate), "operate admin store member");
        assert_eq!(holders(CallerRole::Admin), "admin member");
        assert_eq!(holders(CallerRole::Store), "store member");
        assert_eq!(holders(CallerRole::Member), "member");
        assert_eq!(
            (CallerRole::of_client("admin"), CallerRole::of_client("store")),
            (Some(CallerRole::Admin), None)
        );
    }
}
