//! How clients log in: tokens and the hashes of passwords. docs/operate/auth.md explains it.

use super::Reader;
use althing_api::auth::jwt::{Jwt, SIGN_METHODS};
use althing_api::{HASH_COSTS, LoginSettings, TOKEN_TTL, Tokens};
use clap::Args;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Shortest time to live of a token: they count in seconds.
const TTL_MIN: Duration = Duration::from_secs(1);
/// The options of `jwt`, as in etcd.
pub(crate) const JWT_OPTIONS: [&str; 4] = ["pub-key", "priv-key", "sign-method", "ttl"];

/// Flags about clients that log in.
#[derive(Args, Debug, Default, Clone)]
pub struct LoginArgs {
    /// Type of auth tokens: `simple`, or `jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=TIME`. The same at all
    /// members [default: simple]
    #[arg(long, env = "ALTHING_AUTH_TOKEN", value_name = "simple|jwt,...")]
    pub auth_token: Option<String>,
    /// How long a simple token lives after it was last used [default: 5m]
    #[arg(long, env = "ALTHING_AUTH_TOKEN_TTL", value_name = "TIME")]
    pub auth_token_ttl: Option<String>,
    /// The bcrypt cost of new passwords; each step doubles the time of a login [default: 10]
    #[arg(long, env = "ALTHING_BCRYPT_COST", value_name = "COST")]
    pub bcrypt_cost: Option<String>,
    /// File with the password of the user root. With it, no client of the keyspace `default` is served without a login, from the first start on;
    /// when the file changes, so does the password
    #[arg(long, env = "ALTHING_ROOT_PASSWORD_FILE", value_name = "FILE")]
    pub root_password_file: Option<String>,
}

impl LoginArgs {
    /// All of them, by their names in the file of settings.
    pub(crate) fn given(&self) -> [(&'static str, &Option<String>); 4] {
        [
            ("auth_token", &self.auth_token),
            ("auth_token_ttl", &self.auth_token_ttl),
            ("bcrypt_cost", &self.bcrypt_cost),
            ("root_password_file", &self.root_password_file),
        ]
    }
}

/// Tokens in the form of JWT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwtConfig {
    /// How they are signed, of [`SIGN_METHODS`].
    pub method: String,
    /// File of the key that checks them; without it the private key does.
    pub public_key: Option<PathBuf>,
    /// File of the key that signs them. Without it clients cannot log in at this member with a password.
    pub private_key: Option<PathBuf>,
    /// How long one lives.
    pub ttl: Duration,
}

/// What clients show after they have logged in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenConfig {
    /// A token that only members can check.
    Simple {
        /// How long one lives after it was last used.
        ttl: Duration,
    },
    /// A token that any program with the key can check.
    Jwt(JwtConfig),
}

/// The settings of logins, checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginConfig {
    /// What clients show.
    pub tokens: TokenConfig,
    /// Cost of the hashes of new passwords.
    pub hash_cost: u32,
    /// File with the password of the user root, if members look after that user.
    pub root_password_file: Option<PathBuf>,
}

impl LoginConfig {
    /// Reads the files of keys. Waits for the disk.
    ///
    /// # Errors
    /// Names what cannot be used.
    pub(crate) fn load(&self) -> Result<LoginSettings, String> {
        let tokens = match &self.tokens {
            TokenConfig::Simple { ttl } => Tokens::Simple { ttl: *ttl },
            TokenConfig::Jwt(jwt) => {
                let read = |path: &Option<PathBuf>| {
                    let read = path.as_ref().map(|path| {
                        std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
                    });
                    read.transpose()
                };
                let (public, private) = (read(&jwt.public_key)?, read(&jwt.private_key)?);
                let keys = Jwt::new(&jwt.method, public.as_deref(), private.as_deref());
                Tokens::Jwt {
                    keys: Arc::new(keys.map_err(|error| error.to_string())?),
                    ttl: jwt.ttl,
                }
            }
        };
        Ok(LoginSettings {
            tokens,
            hash_cost: self.hash_cost,
            ..LoginSettings::default()
        })
    }
}

impl Reader<'_> {
    pub(super) fn logins(&mut self) -> Option<LoginConfig> {
        let given = self.get("auth_token").unwrap_or_else(|| "simple".to_owned());
        let ttl = self.time("auth_token_ttl", "5m");
        self.check(ttl.is_none_or(|ttl| ttl >= TTL_MIN), || {
            format!("auth_token_ttl must be at least {TTL_MIN:?}")
        });
        let tokens = match given.split_once(',') {
            None if given == "simple" => ttl.map(|ttl| TokenConfig::Simple { ttl }),
            Some(("jwt", options)) => self.jwt(options).map(TokenConfig::Jwt),
            Some(_) | None => {
                self.problems.push(format!(
                    "auth_token {given:?} must be simple, or jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=TIME"
                ));
                None
            }
        };
        let default = LoginSettings::default().hash_cost;
        let cost = self.count("bcrypt_cost", default.into())?;
        let hash_cost = u32::try_from(cost).ok().filter(|cost| HASH_COSTS.contains(cost));
        self.check(hash_cost.is_some(), || {
            format!(
                "bcrypt_cost must be from {} to {}, with which a login takes a second",
                HASH_COSTS.start(),
                HASH_COSTS.end()
            )
        });
        Some(LoginConfig {
            tokens: tokens?,
            hash_cost: hash_cost?,
            root_password_file: self.get("root_password_file").map(PathBuf::from),
        })
    }

    fn jwt(&mut self, given: &str) -> Option<JwtConfig> {
        let mut options = BTreeMap::new();
        for option in given.split(',') {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let is_known = self.check(JWT_OPTIONS.contains(&name), || {
                format!(
                    "auth_token: {option:?} must be one of {}",
                    JWT_OPTIONS.join("=, ") + "="
                )
            });
            if is_known && options.insert(name, value).is_some() {
                self.problems.push(format!("auth_token has {name} twice"));
            }
        }
        // An empty one means the default, as in etcd.
        let option = |name: &str| options.get(name).copied().filter(|value| !value.is_empty());
        let method = option("sign-method").unwrap_or_default().to_owned();
        self.check(SIGN_METHODS.contains(&method.as_str()), || {
            format!(
                "auth_token: sign-method {method:?} must be one of {}",
                SIGN_METHODS.join(", ")
            )
        });
        let ttl = option("ttl").map_or(Some(TOKEN_TTL), |ttl| humantime::parse_duration(ttl).ok());
        let ttl = ttl.filter(|ttl| *ttl >= TTL_MIN);
        self.check(ttl.is_some(), || {
            format!("auth_token: ttl must be a time with a unit, as 10m, and at least {TTL_MIN:?}")
        });
        Some(JwtConfig {
            method,
            public_key: option("pub-key").map(PathBuf::from),
            private_key: option("priv-key").map(PathBuf::from),
            ttl: ttl?,
        })
    }
}
