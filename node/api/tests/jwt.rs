//! Tokens in the form of JWT: which keys make one, which keys check one, and when it ends.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod keys;

use crate::support::users::{Guarded, add_users, change, get, guard, log_in, put, with};
use crate::support::{Local, Running, lock, start_as};
use althing_api::auth::jwt::{Jwt, JwtClaims, JwtError, SIGN_METHODS};
use althing_api::keyspace::AuthCommand;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::{LoginSettings, ServerSettings, Tokens};
use data_encoding::BASE64URL_NOPAD;
use keys::{ED25519, OTHER, P256, P384, RSA, SECRET};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// In seconds since 1970: the year 2100.
const END: u64 = 4_102_444_800;

/// The public and the private key for a method; a secret has no public one.
fn keys_of(method: &str) -> (Option<&'static [u8]>, &'static [u8]) {
    let (public, private) = match method {
        "ES256" => *P256,
        "ES384" => *P384,
        "EdDSA" => *ED25519,
        "HS256" | "HS384" | "HS512" => return (None, *SECRET),
        _ => *RSA,
    };
    (Some(public), private)
}

fn claims() -> JwtClaims {
    JwtClaims {
        user: "app".to_owned(),
        revision: 8,
        keyspace: None,
        from: 0,
        until: END,
    }
}

/// A token with these claims that another program has signed.
fn foreign_token(method: &str, key: &[u8]) -> String {
    let header = format!(r#"{{"alg":"{method}","typ":"JWT"}}"#);
    let claims = format!(r#"{{"exp":{END},"revision":8,"username":"app"}}"#);
    let signed = [header, claims]
        .map(|part| BASE64URL_NOPAD.encode(part.as_ref()))
        .join(".");
    let signature = keys::sign(method, key, &signed);
    format!("{signed}.{}", BASE64URL_NOPAD.encode(signature.as_ref()))
}

fn rs256() -> Jwt {
    Jwt::new("RS256", Some(RSA.0), Some(RSA.1)).unwrap()
}

fn refusal(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Option<JwtError> {
    Jwt::new(method, public, private).err()
}

#[test]
#[ignore = "needs openssl"]
fn every_method_signs_what_the_public_key_alone_checks() {
    for method in SIGN_METHODS {
        let (public, private) = keys_of(method);
        let signer = Jwt::new(method, None, Some(private)).unwrap();
        let token = signer.sign(&claims()).unwrap();
        assert_eq!(signer.verify(&token), Some(claims()), "{method}");
        assert_eq!(
            signer.verify(&foreign_token(method, private)),
            Some(claims()),
            "{method}"
        );
        let Some(public) = public else {
            continue;
        };
        assert!(Jwt::new(method, Some(public), Some(private)).is_ok(), "{method}");
        let checker = Jwt::new(method, Some(public), None).unwrap();
        assert_eq!(checker.verify(&token), Some(claims()), "{method}");
        assert_eq!(
            (checker.signs(), checker.sign(&claims())),
            (false, Err(JwtError::VerifyOnly))
        );
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_token_of_another_key_or_method_and_a_changed_one_are_not_read() {
    let jwt = rs256();
    let token = jwt.sign(&claims()).unwrap();
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let (_, payload) = signed.split_once('.').unwrap();
    let other_key = Jwt::new("RS256", None, Some(*OTHER)).unwrap();
    let other_method = Jwt::new("RS384", None, Some(RSA.1)).unwrap();
    // A member that lets the token choose its method would take its own public key for the secret.
    let public_as_secret = Jwt::new("HS256", None, Some(RSA.0)).unwrap();
    // {"alg":"none","typ":"JWT"}
    let none = "eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0";
    for (what, token) in [
        ("another key", other_key.sign(&claims()).unwrap()),
        ("another method", other_method.sign(&claims()).unwrap()),
        ("the public key as a secret", public_as_secret.sign(&claims()).unwrap()),
        ("alg: none", format!("{none}.{payload}.")),
        ("alg: none with a signature", format!("{none}.{payload}.{signature}")),
        ("no signature", format!("{signed}.")),
        ("two parts", signed.to_owned()),
        ("four parts", format!("{token}.{signature}")),
        ("nothing", String::new()),
    ] {
        assert_eq!(jwt.verify(&token), None, "{what}");
    }
    for at in 0..token.len() {
        let mut changed = token.clone().into_bytes();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(changed).unwrap();
        assert_eq!(jwt.verify(&changed), None, "{at}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_token_counts_from_its_beginning_to_its_end() {
    let claims = JwtClaims {
        from: 10,
        until: 20,
        ..claims()
    };
    let valid = [9, 10, 19, 20].map(|now| claims.is_valid_at(now));
    assert_eq!(valid, [false, true, true, false]);
}

#[test]
#[ignore = "needs openssl"]
fn keys_that_do_not_fit_are_refused() {
    for (what, refused, expected) in [
        ("no method", refusal("none", None, Some(RSA.1)), JwtError::Method),
        (
            "a curve that ring lacks",
            refusal("ES512", None, Some(P384.1)),
            JwtError::Method,
        ),
        ("no key", refusal("RS256", None, None), JwtError::MissingKey),
        ("no secret", refusal("HS256", Some(RSA.0), None), JwtError::MissingKey),
        (
            "an empty secret",
            refusal("HS256", None, Some(b"")),
            JwtError::MissingKey,
        ),
        (
            "another pair",
            refusal("RS256", Some(RSA.0), Some(*OTHER)),
            JwtError::Mismatch,
        ),
        (
            "another kind",
            refusal("RS256", None, Some(P256.1)),
            JwtError::PrivateKey,
        ),
        (
            "another curve",
            refusal("ES256", None, Some(P384.1)),
            JwtError::PrivateKey,
        ),
        (
            "another public kind",
            refusal("RS256", Some(P256.0), None),
            JwtError::PublicKey,
        ),
        (
            "another public curve",
            refusal("ES384", Some(P256.0), None),
            JwtError::PublicKey,
        ),
        (
            "a private key as public",
            refusal("RS256", Some(RSA.1), None),
            JwtError::PublicKey,
        ),
        (
            "a public key as private",
            refusal("RS256", None, Some(RSA.0)),
            JwtError::PrivateKey,
        ),
        ("no PEM", refusal("EdDSA", Some(b"key"), None), JwtError::PublicKey),
    ] {
        assert_eq!(refused, Some(expected), "{what}");
    }
}

/// The auth revision of a server.
fn revision(server: &Running) -> u64 {
    lock(&server.keyspace.users).revision()
}

fn settings(keys: Jwt, keyspace: Option<&str>) -> ServerSettings {
    let logins = LoginSettings {
        tokens: Tokens::Jwt {
            keys: Arc::new(keys),
            ttl: Duration::from_secs(300),
        },
        keyspace: keyspace.map(str::to_owned),
        ..LoginSettings::default()
    };
    ServerSettings {
        logins,
        ..ServerSettings::default()
    }
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_token_of_an_older_auth_revision_is_refused_and_the_client_logs_in_again() {
    let server = start_as(settings(rs256(), None), Local::new(), Arc::new(())).await;
    let Guarded { server, app, .. } = guard(server).await;
    let mut kv = KvClient::new(server.channel.clone());
    // The second time it is known.
    for _ in 0..2 {
        kv.put(with(&app, put("a"))).await.unwrap();
    }
    let (name, password) = ("new".to_owned(), None);
    change(&server, AuthCommand::AddUser { name, password }).await;
    let refused = kv.range(with(&app, get("a", ""))).await.unwrap_err();
    let expected = (Code::InvalidArgument, "etcdserver: revision of auth store is old");
    assert_eq!((refused.code(), refused.message()), expected);
    let app = log_in(&server, "app", "secret").await.unwrap();
    kv.range(with(&app, get("a", ""))).await.unwrap();
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_server_takes_only_tokens_that_count_now_and_for_its_keyspace() {
    for keyspace in [None, Some("orders")] {
        let server = start_as(settings(rs256(), keyspace), Local::new(), Arc::new(())).await;
        let Guarded { server, .. } = guard(server).await;
        let mut kv = KvClient::new(server.channel.clone());
        let valid = JwtClaims {
            revision: revision(&server),
            keyspace: keyspace.map(str::to_owned),
            ..claims()
        };
        let elsewhere = if keyspace.is_some() {
            None
        } else {
            Some("orders".to_owned())
        };
        let invalid = "etcdserver: invalid auth token";
        for (what, claims, expected) in [
            ("valid", valid.clone(), None),
            (
                "over",
                JwtClaims {
                    until: 1,
                    ..valid.clone()
                },
                Some(invalid),
            ),
            (
                "not yet",
                JwtClaims {
                    from: END,
                    until: END + 1,
                    ..valid.clone()
                },
                Some(invalid),
            ),
            (
                "another keyspace",
                JwtClaims {
                    keyspace: elsewhere,
                    ..valid.clone()
                },
                Some(invalid),
            ),
            (
                "no user",
                JwtClaims {
                    user: "nobody".to_owned(),
                    ..valid.clone()
                },
                Some("etcdserver: permission denied"),
            ),
        ] {
            let token = rs256().sign(&claims).unwrap();
            let refused = kv.range(with(&token, get("a", ""))).await.err();
            let refused = refused.as_ref().map(tonic::Status::message);
            assert_eq!(refused, expected, "{what} {keyspace:?}");
        }
    }
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_member_with_the_public_key_alone_takes_tokens_and_makes_none() {
    let checker = Jwt::new("RS256", Some(RSA.0), None).unwrap();
    let server = start_as(settings(checker, None), Local::new(), Arc::new(())).await;
    add_users(&server).await;
    let refused = log_in(&server, "app", "secret").await.unwrap_err();
    let expected = (Code::Unknown, "auth: token signing attempted with verify-only key");
    assert_eq!((refused.code(), refused.message()), expected);
    let revision = revision(&server);
    let token = rs256().sign(&JwtClaims { revision, ..claims() }).unwrap();
    KvClient::new(server.channel.clone())
        .put(with(&token, put("a")))
        .await
        .unwrap();
}
