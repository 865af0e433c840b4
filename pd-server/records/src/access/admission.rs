//! The reason why a caller was admitted. A call can last for days, so it must notice when that reason no
//! longer holds.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::token_file::TokenHash;
use super::{AccessControl, CallerRole, Rules, Users};

pub(super) enum Admission {
    /// The roles of a certificate last until the next start of the member.
    Lasting,
    /// Nobody is checked until users are enabled.
    OpenAccess(AccessControl),
    Token {
        rules: Arc<Rules>,
        hash: TokenHash,
        role: CallerRole,
    },
    User {
        access: AccessControl,
        name: String,
        /// The result of [`Users::restricted_to`] at the admission.
        account: Box<Users>,
        /// The last revision of all users that had this account, which saves the comparison for most
        /// messages.
        checked: AtomicU64,
    },
}

impl Admission {
    pub(super) fn of_user(access: &AccessControl, users: &Users, name: &str) -> Self {
        let (account, checked) = (Box::new(users.restricted_to(name)), AtomicU64::new(users.revision));
        Self::User { access: access.clone(), name: name.to_owned(), account, checked }
    }

    /// Whether the caller would still be admitted with the same permissions.
    pub(super) fn holds(&self) -> bool {
        match self {
            Self::Lasting => true,
            Self::OpenAccess(access) => !access.0.users.load().enabled,
            Self::Token { rules, hash, role } => {
                rules.tokens().and_then(|file| file.role_of(hash)) == Some(*role)
            }
            Self::User { access, name, account, checked } => {
                let users = access.0.users.load();
                if users.revision == checked.load(Relaxed) {
                    return true;
                }
                let holds = users.restricted_to(name) == **account;
                if holds {
                    checked.store(users.revision, Relaxed);
                }
                holds
            }
        }
    }

    /// Waits until [`Self::holds`] knows each change of users that this member has applied.
    pub(super) async fn catch_up(&self) {
        match self {
            Self::OpenAccess(access) | Self::User { access, .. } => access.catch_up().await,
            Self::Lasting | Self::Token { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{TokenFile, token_file};
    use super::*;

    #[test]
    fn an_admission_ends_when_its_token_is_removed_or_gets_another_role() {
        let (kept, removed) = ("0123456789abcdef", "fedcba9876543210");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("read kept {kept}")).unwrap();
        let mut rules = Rules::default();
        rules.set_tokens(TokenFile::open(file.path()).unwrap());
        let rules = Arc::new(rules);
        let holds = |token, role| {
            Admission::Token { rules: Arc::clone(&rules), hash: token_file::hash(token), role }.holds()
        };
        assert!(holds(kept, CallerRole::Read));
        assert!(!holds(kept, CallerRole::Admin) && !holds(removed, CallerRole::Read));
    }
}
