//! Tests of OAuth token validation and of the OAUTHBEARER exchange.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self as ways, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use security::Proof;
use security::jwt::{BadToken, Bearer, KeySet, KeySetError, Signer, TokenRules};
use security::sasl::oauthbearer::OAuthBearerServer;
use security::sasl::{SaslError, Step};
use serde_json::{Value, json};

const NOW_MS: i64 = 1_000_000;

fn text(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn rules() -> TokenRules {
    TokenRules {
        subject_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
        required_scopes: Vec::new(),
        issuer: None,
        audiences: Vec::new(),
        skew_ms: 30_000,
    }
}

/// Valid claims with changes applied; null removes a claim.
fn claims(changes: &Value) -> Value {
    let mut claims = json!({"sub": "ann", "iat": 900, "exp": 2000.5});
    let all = claims.as_object_mut().expect("an object");
    all.extend(changes.as_object().expect("an object").clone());
    all.retain(|_, value| !value.is_null());
    claims
}

fn token(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let signed = format!("{}.{}", text(header.to_string()), text(claims.to_string()));
    format!("{signed}.{}", text(sign(signed.as_bytes())))
}

fn set(keys: &[Value]) -> KeySet {
    KeySet::parse(json!({"keys": keys}).to_string().as_bytes()).expect("a set of keys")
}

fn name(token: &str, keys: &KeySet) -> Result<String, BadToken> {
    rules().validate(token, Signer::Keys(keys), NOW_MS).map(|bearer| bearer.name)
}

/// A service with one key.
struct Service(Ed25519KeyPair);

impl Service {
    fn new() -> Service {
        Service(Ed25519KeyPair::generate().expect("a key"))
    }

    fn key(&self, id: &str) -> Value {
        json!({"kty": "OKP", "crv": "Ed25519", "kid": id, "x": text(self.0.public_key())})
    }

    fn token(&self, header: &Value, changes: &Value) -> String {
        token(header, &claims(changes), |message| self.0.sign(message).as_ref().to_vec())
    }
}

#[test]
fn keys_of_every_kind_check_their_own_algorithms() {
    let (random, good) = (SystemRandom::new(), claims(&json!({})));
    let rsa = RsaKeyPair::generate(KeySize::Rsa2048).expect("a key");
    // With the leading zero that some providers write.
    let der = rsa.public_key().as_ref();
    let modulus = &der[8..8 + 257];
    let rsa_key = json!({"kty": "RSA", "n": text(modulus), "e": "AQAB"});
    let paddings: [(&str, &'static dyn ways::RsaEncoding); 6] = [
        ("RS256", &ways::RSA_PKCS1_SHA256),
        ("RS384", &ways::RSA_PKCS1_SHA384),
        ("RS512", &ways::RSA_PKCS1_SHA512),
        ("PS256", &ways::RSA_PSS_SHA256),
        ("PS384", &ways::RSA_PSS_SHA384),
        ("PS512", &ways::RSA_PSS_SHA512),
    ];
    let mut signed = Vec::new();
    for (alg, padding) in paddings {
        let sign = |message: &[u8]| {
            let mut signature = vec![0; rsa.public_modulus_len()];
            rsa.sign(padding, &random, message, &mut signature).expect("a signature");
            signature
        };
        signed.push((rsa_key.clone(), token(&json!({"alg": alg}), &good, sign)));
    }
    for (alg, curve, way) in [
        ("ES256", "P-256", &ways::ECDSA_P256_SHA256_FIXED_SIGNING),
        ("ES384", "P-384", &ways::ECDSA_P384_SHA384_FIXED_SIGNING),
        ("ES512", "P-521", &ways::ECDSA_P521_SHA512_FIXED_SIGNING),
    ] {
        let pair = EcdsaKeyPair::generate(way).expect("a key");
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let sign = |message: &[u8]| pair.sign(&random, message).expect("a signature").as_ref().to_vec();
        let key = json!({"kty": "EC", "crv": curve, "x": text(x), "y": text(y)});
        signed.push((key, token(&json!({"alg": alg}), &good, sign)));
    }
    for (key, _) in &signed {
        let keys = set(std::slice::from_ref(key));
        for (own, token) in &signed {
            let wanted = if own == key { Ok("ann".to_owned()) } else { Err(BadToken::Signature) };
            assert_eq!(name(token, &keys), wanted, "{key}");
        }
    }
    let mut for_one = rsa_key;
    for_one["alg"] = json!("RS256");
    let keys = set(&[for_one]);
    assert!(name(&signed[0].1, &keys).is_ok());
    assert_eq!(name(&signed[1].1, &keys), Err(BadToken::Signature));
}

#[test]
fn only_tokens_signed_by_the_provider_are_valid() {
    let (service, other, nothing) = (Service::new(), Service::new(), json!({}));
    let keys = set(&[other.key("old"), service.key("new")]);
    let header = json!({"alg": "EdDSA", "kid": "new"});
    let good = service.token(&header, &nothing);
    assert_eq!(name(&good, &keys).as_deref(), Ok("ann"));
    assert!(name(&service.token(&json!({"alg": "EdDSA"}), &nothing), &keys).is_ok(), "each key is tried");
    let parts: Vec<&str> = good.split('.').collect();
    let changed = [parts[0], &text(claims(&json!({"sub": "admin"})).to_string()), parts[2]].join(".");
    let by_public_key = |message: &[u8]| {
        let hmac = Hmac::<sha2::Sha256>::new_from_slice(service.0.public_key().as_ref());
        hmac.expect("a key of any length").chain_update(message).finalize().into_bytes().to_vec()
    };
    for (bad, why) in [
        (changed, BadToken::Signature),
        (other.token(&header, &nothing), BadToken::Signature),
        (token(&json!({"alg": "none"}), &claims(&nothing), |_| Vec::new()), BadToken::Signature),
        (
            token(&json!({"alg": "HS256", "kid": "new"}), &claims(&nothing), by_public_key),
            BadToken::Signature,
        ),
        (service.token(&json!({"alg": "EdDSA", "kid": "newer"}), &nothing), BadToken::UnknownKey),
        (service.token(&json!({"alg": "EdDSA", "crit": ["b64"]}), &nothing), BadToken::Unreadable),
    ] {
        assert_eq!(name(&bad, &keys), Err(why), "{bad}");
    }
    for end in 0..good.len() {
        assert!(name(&good[..end], &keys).is_err(), "{end}");
    }
    assert_eq!(name(&good, &KeySet::default()), Err(BadToken::UnknownKey));
    assert_eq!(rules().validate(&good, Signer::Unsigned, NOW_MS), Err(BadToken::Signed));
}

#[test]
fn a_token_is_validated_by_time_issuer_audience_and_scope() {
    let service = Service::new();
    let keys = set(&[service.key("k")]);
    let validate = |rules: &TokenRules, changes: Value| {
        let token = service.token(&json!({"alg": "EdDSA"}), &changes);
        rules.validate(&token, Signer::Keys(&keys), NOW_MS).map(|bearer| bearer.expires_ms)
    };
    for (changes, wanted) in [
        (json!({}), Ok(2_000_500)),
        (json!({"exp": 971}), Ok(1_001_000)),
        (json!({"exp": 970}), Err(BadToken::Expired)),
        (json!({"exp": 1e300}), Ok(i64::MAX)),
        (json!({"exp": "2000"}), Err(BadToken::Unreadable)),
        (json!({"nbf": 1030, "iat": 1030}), Ok(2_000_500)),
        (json!({"nbf": 1031}), Err(BadToken::Early)),
        (json!({"iat": 1300}), Ok(2_000_500)),
        (json!({"aud": "payroll"}), Err(BadToken::Audience)),
        (json!({"aud": ["payroll"]}), Err(BadToken::Audience)),
        (json!({"aud": []}), Err(BadToken::Audience)),
        (json!({"aud": 7}), Err(BadToken::Audience)),
    ] {
        assert_eq!(validate(&rules(), changes.clone()), wanted, "{changes}");
    }
    for changes in [
        json!({"exp": null}),
        json!({"iat": null}),
        json!({"sub": null}),
        json!({"sub": " "}),
        json!({"sub": 7}),
    ] {
        assert!(matches!(validate(&rules(), changes.clone()), Err(BadToken::Lacks(_))), "{changes}");
    }
    let strict = TokenRules {
        issuer: Some("us".to_owned()),
        audiences: vec!["kafka".to_owned(), "log".to_owned()],
        required_scopes: vec!["a".to_owned(), "b".to_owned()],
        ..rules()
    };
    for (iss, aud, scope, refusal) in [
        (json!("us"), json!("log"), json!("b c a"), None),
        (json!("us"), json!(["web", "kafka"]), json!(["a", "b"]), None),
        (json!("them"), json!("log"), json!("a b"), Some(BadToken::Issuer)),
        (Value::Null, json!("log"), json!("a b"), Some(BadToken::Issuer)),
        (json!("us"), json!(["web"]), json!("a b"), Some(BadToken::Audience)),
        (json!("us"), json!(["log", 7]), json!("a b"), Some(BadToken::Audience)),
        (json!("us"), Value::Null, json!("a b"), Some(BadToken::Audience)),
        (json!("us"), json!("log"), json!("a"), Some(BadToken::Scope)),
    ] {
        let changes = json!({"iss": iss, "aud": aud, "scope": scope});
        assert_eq!(validate(&strict, changes.clone()).err(), refusal, "{changes}");
    }
}

#[test]
fn a_set_has_keys_for_signatures_and_not_too_many() {
    let key = Service::new().key("k");
    let parse = |set: Value| KeySet::parse(set.to_string().as_bytes());
    let mut for_secrets = key.clone();
    for_secrets["use"] = json!("enc");
    let useless = [json!({"kty": "oct", "k": "c2VjcmV0"}), json!({"kty": "RSA"}), json!(7), for_secrets];
    assert_eq!(parse(json!({"keys": useless})), Err(KeySetError::NoKey));
    assert_eq!(set(&[&useless[..], std::slice::from_ref(&key)].concat()), set(std::slice::from_ref(&key)));
    assert_eq!(parse(json!({"keys": vec![key; 65]})), Err(KeySetError::TooMany(65)));
    assert_eq!(KeySet::parse(b"<html>"), Err(KeySetError::Unreadable));
}

#[test]
fn a_client_with_an_invalid_token_gets_an_error_and_then_fails() {
    let validate = |token: &str| match token {
        "good" => Ok(Bearer { name: "ann".to_owned(), expires_ms: 7 }),
        "narrow" => Err(BadToken::Scope),
        _ => Err(BadToken::Expired),
    };
    let exchange = |header: &str, token: &str| {
        let mut server = OAuthBearerServer::default();
        let first = format!("n,{header},\x01auth=Bearer {token}\x01\x01");
        let second = "n,,\x01auth=Bearer good\x01\x01";
        [first.as_str(), second].map(|message| server.step(message.as_bytes(), validate))
    };
    for header in ["", "a=ann"] {
        let [Ok(Step::Done(login)), Err(SaslError::Over)] = exchange(header, "good") else {
            panic!("{header}")
        };
        assert_eq!((login.proof, login.expires_ms), (Proof::Sasl { name: "ann".to_owned() }, Some(7)));
    }
    assert_eq!(exchange("a=admin", "good")[0], Err(SaslError::OtherAuthorizationId));
    for (token, status, why) in
        [("old", "invalid_token", BadToken::Expired), ("narrow", "insufficient_scope", BadToken::Scope)]
    {
        let reported = Step::Continue(format!(r#"{{"status":"{status}"}}"#).into_bytes());
        assert_eq!(exchange("", token), [Ok(reported), Err(SaslError::Token(why))]);
    }
}

#[test]
fn key_numbers_may_have_any_length_and_either_alphabet() {
    let with_x = |x: &[u8]| set(&[json!({"kty": "EC", "crv": "P-256", "x": text(x), "y": text([1; 32])})]);
    let padded = [&[0, 0][..], &[7; 31]].concat();
    assert_eq!(with_x(&padded[2..]), with_x(&padded[1..]));
    assert_eq!(with_x(&padded), with_x(&padded[1..]));
    let with_modulus = |n: &str| set(&[json!({"kty": "RSA", "n": n, "e": "AQAB"})]);
    assert_eq!(with_modulus("+/+/AQ=="), with_modulus("-_-_AQ"));
}

#[test]
fn key_operations_must_include_verify() {
    let mut key = Service::new().key("k");
    for (operations, is_used) in [(json!(["encrypt"]), false), (json!(["sign", "verify"]), true)] {
        key["key_ops"] = operations;
        assert_eq!(KeySet::parse(json!({"keys": [key]}).to_string().as_bytes()).is_ok(), is_used);
    }
}
