//! Tokens in the form of JWT (RFC 7519), with the claims that etcd gives them.
//!
//! A member needs no secret of the keyspace to check one: the public key is enough, and others than members may sign.
//! The files of keys are the caller's business, and so is the time.

mod keys;

use data_encoding::BASE64URL_NOPAD;
use keys::Key;
use serde_json::{Map, Value, json};

/// How tokens can be signed. etcd also has `ES512`, for whose curve there is no code in ring.
pub const SIGN_METHODS: [&str; 12] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA", "HS256", "HS384", "HS512",
];

/// Why tokens cannot be signed or checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum JwtError {
    /// It is none of [`SIGN_METHODS`].
    #[error("sign-method must be one of {}", SIGN_METHODS.join(", "))]
    Method,
    /// There is no key.
    #[error(
        "priv-key is missing; members that only check tokens need pub-key instead, except for HS256, HS384 and HS512"
    )]
    MissingKey,
    /// The public key cannot be used.
    #[error("pub-key must be a public key or a certificate in PEM that fits sign-method")]
    PublicKey,
    /// The private key cannot be used.
    #[error(
        "priv-key must be a private key in PEM, without a password, that fits sign-method; RSA with 2048 to 4096 bits"
    )]
    PrivateKey,
    /// They are not of one pair.
    #[error("pub-key does not belong to priv-key")]
    Mismatch,
    /// There is a public key only. The text is etcd's.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// ring refuses, for want of random numbers.
    #[error("the token cannot be signed")]
    Signing,
}

/// What a token says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwtClaims {
    /// The user that has logged in.
    pub user: String,
    /// The auth revision at that moment. The token ends when the users change.
    pub revision: u64,
    /// The keyspace, because all of a member's have the same keys. `None`: the default one, as in tokens of etcd.
    pub keyspace: Option<String>,
    /// When it begins to count, in seconds since 1970.
    pub from: u64,
    /// When it ends.
    pub until: u64,
}

impl JwtClaims {
    /// Whether the token counts at this time, in seconds since 1970.
    #[must_use]
    pub fn is_valid_at(&self, now: u64) -> bool {
        (self.from..self.until).contains(&now)
    }

    fn write(&self) -> Value {
        let mut claims = json!({ "username": self.user, "revision": self.revision, "exp": self.until });
        if let Some(keyspace) = &self.keyspace {
            claims["keyspace"] = json!(keyspace);
        }
        if self.from > 0 {
            claims["nbf"] = json!(self.from);
        }
        claims
    }

    /// As in etcd, a token without `exp` has no end of its own.
    fn read(claims: &Map<String, Value>) -> Option<Self> {
        // JSON has one kind of numbers, and some programs write whole ones with a point.
        let whole = |value: &Value| value.as_f64().map(|number| number as u64);
        let seconds = |name: &str, default: u64| claims.get(name).map_or(Some(default), whole);
        let keyspace = match claims.get("keyspace") {
            Some(name) => Some(name.as_str()?.to_owned()),
            None => None,
        };
        Some(Self {
            user: claims.get("username")?.as_str()?.to_owned(),
            revision: whole(claims.get("revision")?)?,
            keyspace,
            from: seconds("nbf", 0)?,
            until: seconds("exp", u64::MAX)?,
        })
    }
}

/// Signs and checks tokens by one method and key. Without `Debug`: there may be a private key in it.
pub struct Jwt {
    method: &'static str,
    key: Key,
}

impl Jwt {
    /// Takes a method of [`SIGN_METHODS`] and what the files of its keys hold. The public key alone is enough to check
    /// tokens. `HS...` have one secret key instead: all bytes of the private key's file.
    ///
    /// # Errors
    /// If method and keys do not fit each other.
    pub fn new(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Result<Self, JwtError> {
        let known = SIGN_METHODS.into_iter().find(|known| *known == method);
        let method = known.ok_or(JwtError::Method)?;
        let key = Key::load(method, public, private)?;
        Ok(Self { method, key })
    }

    /// Whether there is a key to sign with.
    #[must_use]
    pub fn signs(&self) -> bool {
        self.key.sign.is_some()
    }

    /// Makes a token. With RSA it takes a processor for a millisecond or more.
    ///
    /// # Errors
    /// If there is no key to sign with, or ring refuses.
    pub fn sign(&self, claims: &JwtClaims) -> Result<String, JwtError> {
        let sign = self.key.sign.as_ref().ok_or(JwtError::VerifyOnly)?;
        let part = |json: Value| BASE64URL_NOPAD.encode(json.to_string().as_ref());
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let signed = format!("{}.{}", part(header), part(claims.write()));
        let signature = sign(signed.as_bytes()).map_err(|_| JwtError::Signing)?;
        Ok(format!("{signed}.{}", BASE64URL_NOPAD.encode(signature.as_ref())))
    }

    /// What a token says, if it was signed with this key. Whether it still counts is the caller's business.
    #[must_use]
    pub fn verify(&self, token: &str) -> Option<JwtClaims> {
        let object = |part: &str| {
            serde_json::from_slice::<Map<String, Value>>(&BASE64URL_NOPAD.decode(part.as_bytes()).ok()?).ok()
        };
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        // The token does not choose how it is checked. It could say `none`, or take the public key for a secret.
        if object(header)?.get("alg")?.as_str()? != self.method {
            return None;
        }
        let signature = BASE64URL_NOPAD.decode(signature.as_bytes()).ok()?;
        if !(self.key.verify)(signed.as_bytes(), &signature) {
            return None;
        }
        JwtClaims::read(&object(claims)?)
    }
}
