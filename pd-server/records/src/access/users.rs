//! Users, roles and permissions with the rules of etcd's Auth service. This is a value:
//! [`super::AccessControl`] stores it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pd_kv::state::{KeyRange, KvError};
use serde::{Deserialize, Serialize};

use super::password::{self, PasswordHash};
use super::{CallerRole, Grants};

/// The user, and the role, that may do everything. They exist as long as users are checked.
const ROOT: &str = "root";
/// Longest name of a user or role, in bytes.
const NAME_BYTES_MAX: usize = 256;
/// Most bytes of all users and roles together. Each change writes them as a whole. Thousands of users fit.
const BYTES_MAX: usize = 1 << 20;

/// All users and roles. It has no `Debug`, because it has secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Users {
    /// Whether users are checked.
    pub enabled: bool,
    /// Number of changes.
    pub revision: u64,
    /// Signs the tokens of users.
    token_key: String,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Vec<Permission>>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct User {
    /// `None` for a user who cannot log in.
    password: Option<PasswordHash>,
    roles: BTreeSet<String>,
}

/// A permission for a range of keys, in etcd's form. The keys are hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    pub kind: PermissionKind,
    key: String,
    range_end: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PermissionKind {
    Read,
    Write,
    ReadWrite,
}

/// Why users were not changed or checked. The first texts are etcd's, because clients compare them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UsersError {
    #[error("root user does not exist")]
    NoRootUser,
    #[error("root user does not have root role")]
    NoRootRole,
    #[error("user name already exists")]
    UserExists,
    #[error("user name is empty")]
    EmptyUser,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name is empty")]
    EmptyRole,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    #[error("permission not given")]
    NoPermission,
    /// The range of a permission is empty, or `root` would lose its rights while users are checked.
    #[error("invalid auth management")]
    InvalidManagement,
    #[error("authentication is not enabled")]
    NotEnabled,
    #[error("authentication failed, invalid user ID or password")]
    WrongPassword,
    #[error("the password cannot be used: at most 1,024 bytes are allowed")]
    UnusablePassword,
    #[error("the name is too long: at most {NAME_BYTES_MAX} bytes are allowed")]
    LongName,
    #[error("the limit for users, roles and permissions is reached: remove some of them")]
    Full,
    #[error("users are being changed by others; try again")]
    Contended,
    #[error(transparent)]
    State(#[from] KvError),
}

impl Permission {
    pub fn new(kind: PermissionKind, key: &[u8], range_end: &[u8]) -> Self {
        Self { kind, key: hex::encode(key), range_end: hex::encode(range_end) }
    }

    /// The first key and the end, as etcd writes them.
    pub fn bounds(&self) -> (Bytes, Bytes) {
        let decode = |text: &str| Bytes::from(hex::decode(text).unwrap_or_default());
        (decode(&self.key), decode(&self.range_end))
    }

    fn range(&self) -> KeyRange {
        let (key, range_end) = self.bounds();
        KeyRange::from_etcd(key, range_end)
    }

    fn has_same_bounds(&self, other: &Self) -> bool {
        (&self.key, &self.range_end) == (&other.key, &other.range_end)
    }
}

impl Users {
    /// Until the stored users can be read, nobody has access as a user.
    pub fn unknown() -> Self {
        Self { enabled: true, ..Self::default() }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, UsersError> {
        let unreadable = |error: serde_json::Error| KvError::Storage(format!("users: {error}"));
        Ok(serde_json::from_slice(bytes).map_err(unreadable)?)
    }

    pub fn encode(&self) -> Result<Vec<u8>, UsersError> {
        let text = serde_json::to_vec(self).map_err(|error| KvError::Storage(format!("users: {error}")))?;
        if text.len() > BYTES_MAX { Err(UsersError::Full) } else { Ok(text) }
    }

    pub fn enable(&mut self) -> Result<(), UsersError> {
        let root = self.users.get(ROOT).ok_or(UsersError::NoRootUser)?;
        if !root.roles.contains(ROOT) {
            return Err(UsersError::NoRootRole);
        }
        if !self.enabled {
            self.enabled = true;
            // Replaces the key, because anybody could read it while users were not checked.
            self.token_key = password::new_key();
        }
        Ok(())
    }

    /// Adds a user. Without a password, the user cannot log in.
    pub fn add_user(&mut self, name: &str, password: Option<PasswordHash>) -> Result<(), UsersError> {
        check_name(name, UsersError::EmptyUser)?;
        if self.users.contains_key(name) {
            return Err(UsersError::UserExists);
        }
        self.users.insert(name.to_owned(), User { password, roles: BTreeSet::new() });
        Ok(())
    }

    pub fn remove_user(&mut self, name: &str) -> Result<(), UsersError> {
        if self.enabled && name == ROOT {
            return Err(UsersError::InvalidManagement);
        }
        self.users.remove(name).map(drop).ok_or(UsersError::UserNotFound)
    }

    pub fn set_password(&mut self, name: &str, password: PasswordHash) -> Result<(), UsersError> {
        self.users.get_mut(name).ok_or(UsersError::UserNotFound)?.password = Some(password);
        Ok(())
    }

    /// The names of all users.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    pub fn roles_of(&self, user: &str) -> Result<Vec<String>, UsersError> {
        let user = self.users.get(user).ok_or(UsersError::UserNotFound)?;
        Ok(user.roles.iter().cloned().collect())
    }

    /// Gives a role to a user. Built-in roles need not be added first.
    pub fn grant_role(&mut self, user: &str, role: &str) -> Result<(), UsersError> {
        let found = self.users.get_mut(user).ok_or(UsersError::UserNotFound)?;
        if !self.roles.contains_key(role) && meaning(role).is_none() {
            return Err(UsersError::RoleNotFound);
        }
        found.roles.insert(role.to_owned());
        Ok(())
    }

    pub fn revoke_role(&mut self, user: &str, role: &str) -> Result<(), UsersError> {
        if self.enabled && (user, role) == (ROOT, ROOT) {
            return Err(UsersError::InvalidManagement);
        }
        let found = self.users.get_mut(user).ok_or(UsersError::UserNotFound)?;
        if found.roles.remove(role) { Ok(()) } else { Err(UsersError::RoleNotGranted) }
    }

    pub fn add_role(&mut self, name: &str) -> Result<(), UsersError> {
        check_name(name, UsersError::EmptyRole)?;
        if self.roles.contains_key(name) {
            return Err(UsersError::RoleExists);
        }
        self.roles.insert(name.to_owned(), Vec::new());
        Ok(())
    }

    pub fn remove_role(&mut self, name: &str) -> Result<(), UsersError> {
        if self.enabled && name == ROOT {
            return Err(UsersError::InvalidManagement);
        }
        self.roles.remove(name).ok_or(UsersError::RoleNotFound)?;
        for user in self.users.values_mut() {
            user.roles.remove(name);
        }
        Ok(())
    }

    /// The names of all roles that were added.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.keys().cloned().collect()
    }

    pub fn permissions_of(&self, role: &str) -> Result<&[Permission], UsersError> {
        match self.roles.get(role) {
            Some(permissions) => Ok(permissions),
            None if meaning(role).is_some() => Ok(&[]),
            None => Err(UsersError::RoleNotFound),
        }
    }

    /// Adds a permission to a role, or replaces the one for the same range.
    pub fn grant_permission(&mut self, role: &str, permission: Permission) -> Result<(), UsersError> {
        let range = permission.range();
        if range.start.is_empty() || range.end.as_ref().is_some_and(|end| *end <= range.start) {
            return Err(UsersError::InvalidManagement);
        }
        let permissions = self.roles.get_mut(role).ok_or(UsersError::RoleNotFound)?;
        permissions.retain(|other| !other.has_same_bounds(&permission));
        permissions.push(permission);
        permissions.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
        Ok(())
    }

    pub fn revoke_permission(&mut self, role: &str, key: &[u8], range_end: &[u8]) -> Result<(), UsersError> {
        let permissions = self.roles.get_mut(role).ok_or(UsersError::RoleNotFound)?;
        let revoked = Permission::new(PermissionKind::Read, key, range_end);
        let before = permissions.len();
        permissions.retain(|other| !other.has_same_bounds(&revoked));
        if permissions.len() == before { Err(UsersError::PermissionNotGranted) } else { Ok(()) }
    }

    /// The stored password of a user who can log in.
    pub fn password_of(&self, user: &str) -> Option<&PasswordHash> {
        self.users.get(user)?.password.as_ref()
    }

    /// A token for a user whose password was checked.
    pub fn issue_token(&self, user: &str, now_s: u64) -> Option<String> {
        Some(password::issue(&self.token_key, user, self.password_of(user)?, now_s))
    }

    /// The user who has this token.
    pub fn of_token(&self, token: &str, now_s: u64) -> Option<String> {
        let user = password::named_user(token)?;
        let stored = self.password_of(&user)?;
        password::is_valid(&self.token_key, &user, stored, token, now_s).then_some(user)
    }

    /// A copy with only those parts that decide whether one user is admitted, and with which permissions.
    pub(super) fn restricted_to(&self, name: &str) -> Self {
        let user = self.users.get_key_value(name);
        let roles =
            user.iter().flat_map(|(_, user)| &user.roles).filter_map(|role| self.roles.get_key_value(role));
        Self {
            enabled: self.enabled,
            revision: 0,
            token_key: self.token_key.clone(),
            roles: roles.map(|(name, permissions)| (name.clone(), permissions.clone())).collect(),
            users: user.into_iter().map(|(name, user)| (name.clone(), user.clone())).collect(),
        }
    }

    /// The roles and key permissions of a user.
    pub fn grants(&self, user: &str) -> Grants {
        let mut grants = Grants::default();
        for name in self.users.get(user).into_iter().flat_map(|user| &user.roles) {
            grants.roles.extend(meaning(name));
            for permission in self.roles.get(name).into_iter().flatten() {
                if permission.kind != PermissionKind::Write {
                    grants.readable.push(permission.range());
                }
                if permission.kind != PermissionKind::Read {
                    grants.writable.push(permission.range());
                }
            }
        }
        grants
    }
}

/// The caller role that a role with a built-in name grants, in addition to its key permissions.
fn meaning(role: &str) -> Option<CallerRole> {
    if role == ROOT { Some(CallerRole::Admin) } else { CallerRole::of_client(role) }
}

fn check_name(name: &str, empty: UsersError) -> Result<(), UsersError> {
    match name.len() {
        0 => Err(empty),
        1..=NAME_BYTES_MAX => Ok(()),
        _ => Err(UsersError::LongName),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_root() -> Users {
        let mut users = Users::default();
        users.add_user(ROOT, Some(PasswordHash::default())).unwrap();
        users.grant_role(ROOT, ROOT).unwrap();
        users.enable().unwrap();
        users
    }

    #[test]
    fn root_is_needed_before_users_are_checked_and_cannot_go_after_that() {
        let mut users = Users::default();
        assert_eq!(users.enable(), Err(UsersError::NoRootUser));
        users.add_user(ROOT, None).unwrap();
        assert_eq!(users.enable(), Err(UsersError::NoRootRole));
        let mut users = with_root();
        assert_eq!(users.remove_user(ROOT), Err(UsersError::InvalidManagement));
        assert_eq!(users.revoke_role(ROOT, ROOT), Err(UsersError::InvalidManagement));
        assert_eq!(users.remove_role(ROOT), Err(UsersError::InvalidManagement));
        assert_eq!(users.grants(ROOT).roles, [CallerRole::Admin]);
        users.enabled = false;
        users.remove_user(ROOT).unwrap();
    }

    #[test]
    fn a_user_has_the_roles_and_the_keys_of_all_its_roles() {
        let mut users = with_root();
        users.add_user("app", None).unwrap();
        assert_eq!(users.add_user("app", None), Err(UsersError::UserExists));
        assert_eq!(users.add_user("", None), Err(UsersError::EmptyUser));
        assert_eq!(users.grant_role("app", "keys"), Err(UsersError::RoleNotFound));
        users.add_role("keys").unwrap();
        let permission = Permission::new(PermissionKind::Read, b"/a/", b"/a0");
        users.grant_permission("keys", permission.clone()).unwrap();
        users.grant_permission("keys", Permission { kind: PermissionKind::ReadWrite, ..permission }).unwrap();
        users.grant_permission("keys", Permission::new(PermissionKind::Read, b"b", b"")).unwrap();
        users.grant_role("app", "keys").unwrap();
        users.grant_role("app", "read").unwrap();
        let grants = users.grants("app");
        assert_eq!(grants.roles, [CallerRole::Read]);
        assert_eq!(grants.readable, [KeyRange::prefix("/a/"), KeyRange::single("b")]);
        assert_eq!(grants.writable, [KeyRange::prefix("/a/")]);
        assert_eq!(users.roles_of("app").unwrap(), ["keys", "read"]);
        users.revoke_permission("keys", b"b", b"").unwrap();
        assert_eq!(users.revoke_permission("keys", b"b", b""), Err(UsersError::PermissionNotGranted));
        assert_eq!(users.permissions_of("keys").unwrap().len(), 1);
        users.remove_role("keys").unwrap();
        assert!(users.grants("app").writable.is_empty());
        assert!(users.grants("nobody").roles.is_empty());
    }

    #[test]
    fn only_changes_of_a_user_and_its_roles_concern_that_user() {
        let mut users = with_root();
        users.add_user("app", None).unwrap();
        users.add_role("keys").unwrap();
        users.grant_role("app", "keys").unwrap();
        users.grant_permission("keys", Permission::new(PermissionKind::Read, b"a", b"")).unwrap();
        let concerns_app = |change: fn(&mut Users)| {
            let mut changed = users.clone();
            change(&mut changed);
            changed.restricted_to("app") != users.restricted_to("app")
        };
        assert!(!concerns_app(|users| users.add_user("other", None).unwrap()));
        assert!(!concerns_app(|users| users.add_role("other").unwrap()));
        assert!(concerns_app(|users| users.revoke_permission("keys", b"a", b"").unwrap()));
        assert!(concerns_app(|users| users.revoke_role("app", "keys").unwrap()));
        assert!(concerns_app(|users| users.set_password("app", PasswordHash::default()).unwrap()));
        assert!(concerns_app(|users| users.remove_user("app").unwrap()));
        assert!(concerns_app(|users| users.enabled = false));
    }

    #[test]
    fn a_range_without_keys_is_refused() {
        let mut users = Users::default();
        users.add_role("keys").unwrap();
        for (key, range_end) in [(&b""[..], &b""[..]), (b"b", b"a"), (b"b", b"b")] {
            let permission = Permission::new(PermissionKind::Read, key, range_end);
            assert_eq!(users.grant_permission("keys", permission), Err(UsersError::InvalidManagement));
        }
        let all = Permission::new(PermissionKind::Read, b"\0", b"\0");
        assert_eq!(users.grant_permission("keys", all), Ok(()));
    }

    #[test]
    fn a_token_belongs_to_its_user_and_survives_the_disk() {
        let users = with_root();
        let token = users.issue_token(ROOT, 5).unwrap();
        let read = Users::decode(&users.encode().unwrap()).unwrap();
        assert!(read == users);
        assert_eq!(read.of_token(&token, 6).as_deref(), Some(ROOT));
        assert_eq!(with_root().of_token(&token, 6), None, "another cluster has another key");
        assert_eq!(read.of_token("nonsense", 6), None);
    }

    #[test]
    fn tokens_end_when_users_are_not_checked_for_a_while() {
        let mut users = with_root();
        let token = users.issue_token(ROOT, 5).unwrap();
        users.enable().unwrap();
        assert!(users.of_token(&token, 6).is_some(), "they were checked already");
        users.enabled = false;
        users.enable().unwrap();
        assert_eq!(users.of_token(&token, 6), None);
    }
}
