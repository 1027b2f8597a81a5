//! Passwords and tokens.
//!
//! Hashing a password takes a processor for a tenth of a second, so it happens on other threads than requests, on half
//! the processors at most. Keyspaces take turns, and wrong passwords slow down further tries.

use crate::auth::jwt::{Jwt, JwtClaims, JwtError};
use crate::errors::{auth_refused, status_of};
use crate::keyspace::{AuthError, AuthState, KeyspaceError};
use althing_auth::{AccessError, Claims, Guesser, Guesses, Identity, sign, verify};
use bcrypt::HashParts;
use bytes::Bytes;
use data_encoding::BASE64;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Code, Status};

/// How long a token lives unless the settings say something else. It is etcd's default, also for JWT.
pub const TOKEN_TTL: Duration = Duration::from_secs(300);
/// How far the clocks of two members may differ: a token may come from a member whose clock is ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
/// Tokens whose use is remembered, a few hundred bytes each. Beyond it a simple token ends its time to live after the
/// login, and the client logs in again.
const TOKENS_MAX: usize = 65_536;
/// The cost of a hash unless the settings say something else: etcd's default.
const HASH_COST: u32 = 10;
/// bcrypt looks at no more bytes of a password, so all that begin alike would be the same.
pub const PASSWORD_BYTES_MAX: usize = 72;
/// The highest cost of a hash, also of one that a client has made itself: a login takes a second. etcd takes any, also
/// of days.
pub(crate) const HASH_COST_MAX: u32 = 14;
/// The costs that new hashes may have. bcrypt has none below.
pub const HASH_COSTS: RangeInclusive<u32> = 4..=HASH_COST_MAX;
/// Clients of a keyspace that may wait for a hash, at some KiB each. When a member restarts, thousands log in again at
/// another one, and etcd lets all of them wait.
const WAITING_MAX: usize = 4_096;

/// Hashes that are made at once.
fn hashes_max() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).max(1)
}

/// Turns of all keyspaces to hash a password.
static TURNS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(hashes_max())));

/// What clients show after they have logged in. It is the same at all members.
#[derive(Clone)]
pub enum Tokens {
    /// Tokens that only members make and check, with a secret of the keyspace.
    Simple {
        /// How long one lives after it was last used with a member.
        ttl: Duration,
    },
    /// Tokens in the form of JWT.
    Jwt {
        /// Their keys.
        keys: Arc<Jwt>,
        /// How long one lives after the login.
        ttl: Duration,
    },
}

/// How the clients of a keyspace log in.
#[derive(Clone)]
pub struct LoginSettings {
    /// What they show after that.
    pub tokens: Tokens,
    /// The cost of the hashes of new passwords, of [`HASH_COSTS`].
    pub hash_cost: u32,
    /// The keyspace, as tokens in the form of JWT name it ([`JwtClaims::keyspace`]); `None`: the default one.
    pub keyspace: Option<String>,
}

impl Default for LoginSettings {
    /// As etcd without flags.
    fn default() -> Self {
        Self {
            tokens: Tokens::Simple { ttl: TOKEN_TTL },
            hash_cost: HASH_COST,
            keyspace: None,
        }
    }
}

impl LoginSettings {
    /// A token for a user that has given the right password, or for an administrator of the cluster.
    ///
    /// # Errors
    /// If this member only verifies tokens.
    pub fn token(&self, user: String, since: u64, auth: &AuthState) -> Result<String, Status> {
        match &self.tokens {
            Tokens::Simple { .. } => {
                let claims = Claims {
                    since,
                    issued: wall_seconds(),
                    nonce: u64::from_le_bytes(random()?),
                    user,
                };
                Ok(sign(&claims, auth.secret()))
            }
            Tokens::Jwt { keys, ttl } => {
                let claims = JwtClaims {
                    user,
                    revision: auth.revision(),
                    keyspace: self.keyspace.clone(),
                    from: 0,
                    until: wall_seconds().saturating_add(ttl.as_secs()),
                };
                keys.sign(&claims).map_err(|error| Status::unknown(error.to_string()))
            }
        }
    }

    /// Whether a token shows that its owner has given this password of a user before, however old the token is.
    fn knows(&self, token: &str, user: &str, since: u64, auth: &AuthState) -> bool {
        match &self.tokens {
            Tokens::Simple { .. } => {
                let claims = verify(token, auth.secret());
                claims.is_some_and(|claims| claims.user == user && claims.since == since)
            }
            Tokens::Jwt { keys, .. } => {
                let claims = keys.verify(token).filter(|claims| claims.keyspace == self.keyspace);
                claims.is_some_and(|claims| claims.user == user && claims.revision >= since)
            }
        }
    }
}

/// The right to hash a password now.
struct Turn {
    _of_keyspace: OwnedSemaphorePermit,
    _of_all: OwnedSemaphorePermit,
}

/// What a client logs in with.
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) password: String,
    /// The token that the client had until now. Clients for Go send it along.
    pub(crate) token: Option<String>,
    /// Where the client connects from, if that is known.
    pub(crate) address: Option<IpAddr>,
}

/// What a member remembers of clients that have logged in.
pub(crate) struct Logins {
    settings: LoginSettings,
    /// Times are counted from here.
    started: Instant,
    used: Mutex<UsedTokens>,
    /// Tokens in the form of JWT that were checked: a signature costs more than most requests.
    verified: Mutex<BTreeMap<String, JwtClaims>>,
    guesses: Mutex<Guesses>,
    /// Places to wait for a turn.
    places: Semaphore,
    /// Turns of this keyspace: as many as there are at all, so that one keyspace alone has all processors. The others
    /// wait here, and not before the hashes of other keyspaces.
    turns: Arc<Semaphore>,
}

/// The tokens that were used here lately.
#[derive(Default)]
struct UsedTokens {
    /// What they are signed with. If the keyspace has another secret, all are void.
    secret: Bytes,
    tokens: BTreeMap<String, UsedToken>,
}

struct UsedToken {
    identity: Identity,
    last: Duration,
}

/// Seconds since 1970.
#[expect(
    clippy::disallowed_methods,
    reason = "members have no other time in common, and a token must end at all of them"
)]
fn wall_seconds() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    now.unwrap_or_default().as_secs()
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Status> {
    let mut bytes = [0; N];
    let filled = getrandom::fill(&mut bytes);
    filled.map_err(|error| Status::internal(format!("the system has no random numbers: {error}")))?;
    Ok(bytes)
}

/// Has a client try again. The text is none of etcd's: its client for Go takes those for final, and if it hears one while
/// it opens a watch again, the watch ends for good.
pub(crate) fn later(reason: &str) -> Status {
    Status::unavailable(format!("{reason}; try again"))
}

/// The same for a login that this member cannot decide about now.
pub(crate) fn undecided(status: Status) -> Status {
    if status.code() == Code::Unavailable {
        later(&format!("this member cannot log clients in: {}", status.message()))
    } else {
        status
    }
}

/// Does the work of a hash on another thread.
async fn hashing<T: Send + 'static>(turn: Turn, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(move || {
        // Held by the thread: it goes on if the client goes away.
        let _turn = turn;
        work()
    });
    done.await.map_err(|_| status_of(&KeyspaceError::Stopped))
}

/// A random secret to sign tokens with.
pub(crate) fn new_secret() -> Result<Bytes, Status> {
    Ok(Bytes::copy_from_slice(&random::<32>()?))
}

/// Whether a text is a bcrypt hash that a login can be checked with. All of these are equally long.
pub(crate) fn is_usable(hash: &str) -> bool {
    let parts = hash.parse::<HashParts>();
    parts.is_ok_and(|parts| HASH_COSTS.contains(&parts.get_cost()))
}

/// A hash that a client has made itself and sends in base64. Nothing: a hash that no password has.
pub(crate) fn given_hash(encoded: &str) -> Result<String, Status> {
    let decoded = BASE64
        .decode(encoded.as_bytes())
        .ok()
        .and_then(|hash| String::from_utf8(hash).ok());
    let usable = decoded.filter(|hash| hash.is_empty() || is_usable(hash));
    usable.ok_or_else(|| {
        Status::invalid_argument(format!(
            "etcdserver: hashedPassword must be a bcrypt hash in base64, with a cost of at most {HASH_COST_MAX}"
        ))
    })
}

impl Logins {
    pub(crate) fn is_default(&self) -> bool {
        self.settings.keyspace.is_none()
    }

    /// The keyspace's name.
    pub(crate) fn keyspace(&self) -> &str {
        self.settings.keyspace.as_deref().unwrap_or("default")
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "this is the edge: tokens expire, and deciding code is given the time"
    )]
    pub(crate) fn new(settings: LoginSettings) -> Self {
        Self {
            settings,
            started: Instant::now(),
            used: Mutex::default(),
            verified: Mutex::default(),
            guesses: Mutex::default(),
            places: Semaphore::new(WAITING_MAX),
            turns: Arc::new(Semaphore::new(hashes_max())),
        }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn guesses(&self) -> MutexGuard<'_, Guesses> {
        self.guesses.lock()
    }

    /// Waits for a turn to hash a password.
    async fn turn(&self) -> Result<Turn, Status> {
        let place = self.places.try_acquire();
        let _place = place.map_err(|_| later("too many clients log in"))?;
        let turn = |of: &Arc<Semaphore>| Arc::clone(of).acquire_owned();
        Ok(Turn {
            _of_keyspace: turn(&self.turns).await.expect("invariant: it is never closed"),
            _of_all: turn(&TURNS).await.expect("invariant: it is never closed"),
        })
    }

    /// The hash of a new password.
    pub(crate) async fn hash(&self, password: String) -> Result<String, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let (turn, cost) = (self.turn().await?, self.settings.hash_cost);
        let hashed = hashing(turn, move || bcrypt::hash(password, cost)).await?;
        hashed.map_err(|error| Status::internal(format!("the password cannot be hashed: {error}")))
    }

    /// Whether a hash is that of a password.
    pub(crate) async fn is_hash_of(&self, hash: String, password: String) -> Result<bool, Status> {
        let turn = self.turn().await?;
        hashing(turn, move || bcrypt::verify(password, &hash).unwrap_or(false)).await
    }

    /// Makes a token for a user with the right password.
    pub(crate) async fn log_in(&self, login: Login, auth: &Arc<AuthState>) -> Result<String, Status> {
        let Login {
            name,
            password,
            token,
            address,
        } = login;
        let failed = || Status::invalid_argument("etcdserver: authentication failed, invalid user ID or password");
        if !auth.enabled() {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        if let Tokens::Jwt { keys, .. } = &self.settings.tokens
            && !keys.signs()
        {
            // Before it costs the time of a hash. Others than members make the tokens then.
            return Err(Status::unknown(JwtError::VerifyOnly.to_string()));
        }
        let user = auth.users().get(&name).ok_or_else(failed)?;
        let Some(hash) = user.password.clone() else {
            return Err(Status::unknown(
                "auth: authentication failed, password was given for no password user",
            ));
        };
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(failed());
        }
        // A client that has given this password before does not guess, however old its token is. Others cannot keep it
        // out with their guesses.
        let since = user.since;
        let known = token.is_some_and(|token| self.settings.knows(&token, &name, since, auth));
        let guesser = Guesser::new(&name, address);
        let turn = self.turn().await?;
        // Not before its turn: of many tries at once, the first ones are counted by now.
        if !known && !self.guesses().may_try(&guesser, self.now()) {
            return Err(later("too many wrong passwords for this user"));
        }
        let (settings, auth, user) = (self.settings.clone(), Arc::clone(auth), name);
        let work = move || {
            let is_right = bcrypt::verify(password, &hash).unwrap_or(false);
            // Here, because some signatures take a millisecond.
            is_right.then(|| settings.token(user, since, &auth))
        };
        let Some(token) = hashing(turn, work).await? else {
            if !known {
                self.guesses().wrong(guesser, self.now());
            }
            return Err(failed());
        };
        if !known {
            self.guesses().right(&guesser);
        }
        token
    }

    /// The user of a token.
    ///
    /// # Errors
    /// If the token is not valid, or the users have changed since a JWT was signed.
    pub(crate) fn identify(&self, token: &str, auth: &AuthState) -> Result<Identity, AccessError> {
        match &self.settings.tokens {
            Tokens::Simple { ttl } => self.identify_simple(token, *ttl, auth).ok_or(AccessError::InvalidToken),
            Tokens::Jwt { keys, .. } => self.identify_jwt(token, keys, auth),
        }
    }

    /// A JWT says by which users it was signed, and counts for no others. So it ends with a password, although no member
    /// remembers it. From then on the client is known as with a simple token: its watches outlive a change of users.
    fn identify_jwt(&self, token: &str, keys: &Jwt, auth: &AuthState) -> Result<Identity, AccessError> {
        let claims = self.verified(token, keys).ok_or(AccessError::InvalidToken)?;
        if claims.revision != auth.revision() {
            return Err(AccessError::OldRevision);
        }
        let user = auth.users().get(&claims.user).ok_or(AccessError::Denied)?;
        Ok(Identity {
            since: Some(user.since),
            user: claims.user,
        })
    }

    /// What a JWT says, if it is genuine, for this keyspace and not out of date.
    fn verified(&self, token: &str, keys: &Jwt) -> Option<JwtClaims> {
        let now = wall_seconds();
        let verified = || self.verified.lock();
        let known = verified().get(token).cloned();
        if let Some(claims) = known {
            return claims.is_valid_at(now).then_some(claims);
        }
        let claims = keys.verify(token)?;
        if claims.keyspace != self.settings.keyspace || !claims.is_valid_at(now) {
            return None;
        }
        let mut verified = verified();
        if verified.len() >= TOKENS_MAX {
            // Those that are still used come back.
            verified.clear();
        }
        verified.insert(token.to_owned(), claims.clone());
        Some(claims)
    }

    /// The user of a simple token, if it is valid. Each use gives it its whole time again, at this member.
    fn identify_simple(&self, token: &str, ttl: Duration, auth: &AuthState) -> Option<Identity> {
        let now = self.now();
        let mut used = self.used.lock();
        if used.secret != *auth.secret() {
            *used = UsedTokens {
                secret: auth.secret().clone(),
                tokens: BTreeMap::new(),
            };
        }
        if let Some(known) = used.tokens.get_mut(token)
            && now.saturating_sub(known.last) < ttl
        {
            known.last = now;
            return Some(known.identity.clone());
        }
        let claims = verify(token, auth.secret())?;
        let wall = wall_seconds();
        let early = claims.issued.saturating_sub(wall) > CLOCK_SKEW.as_secs();
        if early || wall.saturating_sub(claims.issued) >= ttl.as_secs() {
            return None;
        }
        let identity = Identity {
            user: claims.user,
            since: Some(claims.since),
        };
        if used.tokens.len() >= TOKENS_MAX {
            used.tokens.retain(|_, token| now.saturating_sub(token.last) < ttl);
        }
        if used.tokens.len() < TOKENS_MAX {
            let first = UsedToken {
                identity: identity.clone(),
                last: now,
            };
            used.tokens.insert(token.to_owned(), first);
        }
        Some(identity)
    }
}

/// The status of a change that etcd refuses.
pub(crate) fn changed(outcome: Result<Result<(), AuthError>, KeyspaceError>) -> Result<(), Status> {
    outcome.map_err(|error| status_of(&error))?.map_err(auth_refused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::poll;
    use std::pin::pin;

    #[tokio::test]
    async fn a_keyspace_with_a_burst_of_logins_lets_others_in_between() {
        let (busy, other) = (
            Logins::new(LoginSettings::default()),
            Logins::new(LoginSettings::default()),
        );
        let mut turns = Vec::new();
        for _ in 0..hashes_max() {
            turns.push(busy.turn().await.unwrap());
        }
        let (mut next, mut others) = (pin!(busy.turn()), pin!(other.turn()));
        assert!(poll!(next.as_mut()).is_pending());
        assert!(poll!(others.as_mut()).is_pending());
        turns.pop();
        assert!(
            poll!(next.as_mut()).is_pending(),
            "it came first, but to the queue of its keyspace"
        );
        assert!(poll!(others.as_mut()).is_ready());
    }

    #[test]
    fn only_hashes_that_a_login_can_be_checked_with_are_taken() {
        let tail = "abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";
        for (hash, taken) in [
            (format!("$2a$10${tail}"), true),
            (format!("$2b$04${tail}"), true),
            (String::new(), true),
            // It would take a processor for days.
            (format!("$2b$31${tail}"), false),
            (format!("$2b$10${}", &tail[1..]), false),
            (format!("$1$10${tail}"), false),
            // A number with a million zeros is a number, too, and would be a row of the meta group.
            (format!("$2b${}10${tail}", "0".repeat(1_000_000)), false),
            ("secret".to_owned(), false),
        ] {
            let given = given_hash(&BASE64.encode(hash.as_ref()));
            assert_eq!(given.is_ok_and(|given| given == hash), taken, "{hash}");
        }
        assert!(given_hash("no base64").is_err());
    }
}
