//! Access control: who sends a request, and whether it may do so.
//!
//! The client port calls [`AccessControl::admit`] with the [`Need`] from the request's policy. A caller gets
//! its roles from the member's configuration ([`Rules`]) by its certificate or token, or as one of the
//! replicated [`Users`]. Requests for keys are checked again once the keys are known
//! ([`Caller::check_keys`]), and a stream ends when its caller's permissions change
//! ([`Caller::is_outdated`]).

mod admission;
mod caller;
mod password;
mod refusal_log;
mod role;
mod rules;
mod token_file;
mod users;

use std::sync::Arc;
use std::time::Duration;

use admission::Admission;
use arc_swap::ArcSwap;
use bytes::Bytes;
pub use caller::{Caller, Grants, KeyAccess, forward_certificate, sender};
use caller::{Credentials, Identity};
use http::HeaderMap;
use parking_lot::Mutex;
use password::{PasswordHash, Passwords};
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyValue, Kv, KvError, Op, Relation, Target, Txn, Writer};
use pd_kv::wall_clock::now_ms;
use pd_limits::{Budget, ClientConnection};
pub use refusal_log::log_refusal;
pub use role::{CallerRole, Need};
pub use rules::Rules;
pub use token_file::TokenFile;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;
pub use users::{Permission, PermissionKind, Users, UsersError};

/// The error that ends a call whose caller is outdated.
pub const PERMISSIONS_CHANGED: &str = "the permissions of this client have changed; send the request again";

/// Attempts to write when another change comes first, which is rare.
const ATTEMPTS_MAX: usize = 8;
/// Pause between two checks of the token file.
const TOKENS_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failed read of the state.
const RETRY: Duration = Duration::from_millis(200);

/// Checks requests, and stores users. Cheap to clone.
#[derive(Clone)]
pub struct AccessControl(Arc<AccessState>);

struct AccessState {
    kv: Kv,
    /// `None` if the configuration gives no roles.
    rules: Option<Arc<Rules>>,
    /// The users that this member has applied.
    users: ArcSwap<Users>,
    passwords: Passwords,
    /// Number of writes of the configuration that `users` has seen ([`Kv::config_changed`]).
    writes_seen: watch::Sender<u64>,
    /// Held while users are read and published, so that older ones never replace newer ones.
    reading: Mutex<()>,
    /// Allows one change at a time on this member.
    changing: tokio::sync::Mutex<()>,
}

/// Why access is denied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// etcd's clients get a new token after this text.
    #[error("invalid auth token")]
    InvalidToken,
    #[error("authentication failed, invalid user ID or password")]
    WrongPassword,
    #[error("permission denied: this needs {needed}, but {caller} has {found}")]
    Denied {
        needed: String,
        caller: String,
        found: String,
        /// The common name, if the caller has identified itself only by its certificate.
        certificate: Option<String>,
    },
}

impl AccessControl {
    /// Reads the users that this member has applied. Blocks on the disk.
    pub fn new(kv: Kv, rules: Option<Arc<Rules>>, passwords: Budget) -> Self {
        let access = Self(Arc::new(AccessState {
            kv,
            rules,
            users: ArcSwap::default(),
            passwords: Passwords::new(passwords),
            writes_seen: watch::Sender::default(),
            reading: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }));
        if let Err(error) = access.refresh() {
            warn!(%error, "users cannot be read yet, and have no access until then");
            access.0.users.store(Arc::new(Users::unknown()));
        }
        access
    }

    /// Follows changes of the users and tokens until `stop` is cancelled.
    pub async fn follow(self, stop: CancellationToken) {
        let mut written = self.0.kv.config_changed();
        let follow = async {
            loop {
                let writes = *written.borrow_and_update();
                let has_failed = match self.reload().await {
                    Ok(()) => {
                        self.0.writes_seen.send_replace(writes);
                        false
                    }
                    Err(error) => {
                        warn!(%error, "users cannot be read; the last readable ones stay in force");
                        true
                    }
                };
                tokio::select! {
                    changed = written.changed() => if changed.is_err() { return },
                    () = sleep(RETRY), if has_failed => {}
                }
            }
        };
        stop.run_until_cancelled(async { tokio::join!(follow, self.follow_tokens()) }).await;
    }

    async fn follow_tokens(&self) {
        while let Some(rules) = self.0.rules.clone().filter(|rules| rules.tokens().is_some()) {
            sleep(TOKENS_PAUSE).await;
            // Reads on another thread, because the disk can hang. If the read fails, the next round repeats
            // it.
            let _ = spawn_blocking(move || rules.tokens().map(TokenFile::follow)).await;
        }
    }

    /// Whether checks use the users of the last revision that this member has announced. They lag for a
    /// moment.
    pub fn has_read_users(&self) -> bool {
        *self.0.kv.config_changed().borrow() == *self.0.writes_seen.borrow()
    }

    /// Waits until checks use the users of the newest revision that is readable now. The state machine counts
    /// a write of the configuration after it has made it readable, but before it announces the revision.
    async fn catch_up(&self) {
        let (kv, newest) = (&self.0.kv, self.0.kv.revision());
        // Neither wait can fail, because `self` keeps both senders alive.
        let _ = kv.announced().wait_for(|announced| announced.revision >= newest).await;
        let writes = *kv.config_changed().borrow();
        let _ = self.0.writes_seen.subscribe().wait_for(|seen| *seen >= writes).await;
    }

    /// Which of a request's two needs applies. Without roles and users, access is open.
    pub fn need(&self, with_roles: Need, without_roles: Need) -> Need {
        match &self.0.rules {
            Some(_) => with_roles,
            None if without_roles != Need::Nothing && self.0.users.load().enabled => without_roles,
            None => Need::Nothing,
        }
    }

    /// Whether the configuration gives roles to certificates.
    pub fn has_roles(&self) -> bool {
        self.0.rules.is_some()
    }

    /// Whether a certificate belongs to a store or a member.
    pub fn is_of_cluster(&self, certificate: Option<&str>) -> bool {
        let (Some(rules), Some(name)) = (&self.0.rules, certificate) else { return false };
        rules.of_certificate(name).iter().any(|role| matches!(role, CallerRole::Store | CallerRole::Member))
    }

    /// Checks the sender of a request. `certificate` is the common name of the client's certificate.
    pub async fn admit(
        &self,
        certificate: Option<&str>,
        need: Need,
        headers: &HeaderMap,
        client: &ClientConnection,
    ) -> Result<Caller, AccessError> {
        let (identity, mut grants, admission) = self.identify(certificate, headers, client).await?;
        if need == Need::OpenKeys {
            grants.roles.push(CallerRole::Operate);
        }
        let cluster_id = self.0.kv.cluster_id().unwrap_or_default();
        let caller = Caller { identity, grants, cluster_id, admission };
        caller.check(need)?;
        Ok(caller)
    }

    /// The caller of a request that needs nothing now, but will once users are enabled. Until then it may do
    /// everything.
    pub fn admit_while_open(&self) -> Caller {
        Caller {
            identity: Identity::Nobody,
            grants: Grants { roles: vec![CallerRole::Admin], ..Grants::default() },
            cluster_id: self.0.kv.cluster_id().unwrap_or_default(),
            admission: Admission::OpenAccess(self.clone()),
        }
    }

    /// A token or a password takes precedence over the certificate, because most clients have a certificate
    /// anyway.
    async fn identify(
        &self,
        certificate: Option<&str>,
        headers: &HeaderMap,
        client: &ClientConnection,
    ) -> Result<(Identity, Grants, Admission), AccessError> {
        let rules = self.0.rules.as_deref();
        let is_member = rules.is_some_and(|rules| rules.is_member(certificate));
        let forwarded = if is_member { caller::forwarded_certificate(headers) } else { None };
        let certificate = forwarded.unwrap_or_else(|| certificate.map(str::to_owned));
        let users = self.0.users.load_full();
        let as_user = |name: String| {
            let (grants, admission) = (users.grants(&name), Admission::of_user(self, &users, &name));
            (Identity::User(name), grants, admission)
        };
        match Credentials::of(headers)? {
            Some(Credentials::Token(token)) => {
                if let Some(rules) = &self.0.rules
                    && let Some((name, role)) = rules.tokens().and_then(|tokens| tokens.find(&token))
                {
                    let grants = Grants { roles: vec![role], ..Grants::default() };
                    let admission =
                        Admission::Token { rules: Arc::clone(rules), hash: token_file::hash(&token), role };
                    return Ok((Identity::Token(name), grants, admission));
                }
                let user = if users.enabled { users.of_token(&token, now_ms() / 1_000) } else { None };
                let user = user.ok_or(AccessError::InvalidToken)?;
                Ok(as_user(user))
            }
            Some(Credentials::Password { user, password }) => {
                if !users.enabled || !self.is_correct(&users, &user, &password, client).await {
                    return Err(AccessError::WrongPassword);
                }
                Ok(as_user(user))
            }
            None => Ok(match certificate {
                Some(name) => {
                    let roles = rules.map_or(&[][..], |rules| rules.of_certificate(&name)).to_vec();
                    (Identity::Certificate(name), Grants { roles, ..Grants::default() }, Admission::Lasting)
                }
                None => (Identity::Nobody, Grants::default(), Admission::Lasting),
            }),
        }
    }

    /// Checks the password that a client has sent, and returns a token for the user.
    pub async fn log_in(
        &self,
        user: &str,
        password: &str,
        client: &ClientConnection,
    ) -> Result<String, UsersError> {
        let users = self.0.users.load_full();
        if !users.enabled {
            return Err(UsersError::NotEnabled);
        }
        if !self.is_correct(&users, user, password, client).await {
            log_refusal(Some(client.address()), "a login", &AccessError::WrongPassword);
            return Err(UsersError::WrongPassword);
        }
        users.issue_token(user, now_ms() / 1_000).ok_or(UsersError::WrongPassword)
    }

    async fn is_correct(&self, users: &Users, user: &str, password: &str, client: &ClientConnection) -> bool {
        // An unknown user takes as long as a known one, so that the time does not show which users exist.
        let of_nobody = PasswordHash::of_nobody();
        self.0.passwords.is_correct(users.password_of(user).unwrap_or(&of_nobody), password, client).await
    }

    /// Hashes a new password.
    pub async fn hash(&self, password: &str) -> Result<PasswordHash, UsersError> {
        self.0.passwords.hash(password).await.ok_or(UsersError::UnusablePassword)
    }

    /// The users that this member has applied.
    pub fn users(&self) -> Arc<Users> {
        self.0.users.load_full()
    }

    /// Changes users as the leader. `edit` runs again if another change came first. Returns once the change
    /// is applied on this member.
    pub async fn change(
        &self,
        writer: &Writer,
        edit: impl Fn(&mut Users) -> Result<(), UsersError>,
    ) -> Result<(), UsersError> {
        let _one = self.0.changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let (key, found) = self.0.kv.off_thread(stored).await?;
            let before =
                found.as_ref().map_or_else(|| Ok(Users::default()), |kv| Users::decode(&kv.value))?;
            let mut users = before.clone();
            edit(&mut users)?;
            if users == before {
                return Ok(());
            }
            users.revision += 1;
            let unchanged = match found {
                Some(kv) => {
                    let target = Target::Mod(kv.mod_revision);
                    Compare { key: key.clone(), relation: Relation::Equal, target }
                }
                None => Compare::absent(key.clone()),
            };
            let put = Txn::of(vec![Op::put(key, users.encode()?)]).when(unchanged);
            if writer.txn(put).await?.succeeded {
                return Ok(self.reload().await?);
            }
        }
        Err(UsersError::Contended)
    }

    async fn reload(&self) -> Result<(), KvError> {
        let access = self.clone();
        self.0.kv.off_thread(move |_| access.refresh()).await
    }

    /// Reads the applied users and publishes them. Blocks on the disk.
    fn refresh(&self) -> Result<(), KvError> {
        let _reading = self.0.reading.lock();
        if self.0.kv.cluster_id().is_none() {
            return Ok(());
        }
        let users = match stored(&self.0.kv)?.1 {
            Some(kv) => Users::decode(&kv.value).map_err(|error| KvError::Storage(error.to_string()))?,
            None => Users::default(),
        };
        self.0.users.store(Arc::new(users));
        Ok(())
    }
}

/// The key of the users, and its current value.
fn stored(kv: &Kv) -> Result<(Bytes, Option<KeyValue>), KvError> {
    let unknown = || KvError::Storage("the cluster's id is not known yet".to_owned());
    let key = Keys::new(kv.cluster_id().ok_or_else(unknown)?).users();
    let found = kv.get(&key)?;
    Ok((key, found))
}
