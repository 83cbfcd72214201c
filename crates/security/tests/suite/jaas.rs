//! Tests that JAAS files and properties are parsed as Java parses them.

use security::Passwords;
use security::jaas::{JaasFile, LoginModule, LoginModuleKind};

fn options(module: &LoginModule, names: &[&str]) -> Vec<String> {
    names.iter().map(|name| module.option(name).map_or("-", |value| value.expose()).to_owned()).collect()
}

fn users(passwords: &Passwords) -> Vec<(&str, &str)> {
    passwords
        .users()
        .map(|user| (user, passwords.get(user).map_or("", |password| password.expose())))
        .collect()
}

#[test]
fn a_listeners_property_has_its_users() {
    let text = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
        username="admin" password="admin-secret" user_admin="admin-secret" user_alice="a;b=c {d}";"#;
    let module = LoginModule::parse(text).expect("it is good");
    assert_eq!(module.kind(), LoginModuleKind::Plain);
    assert_eq!(users(&module.users()), [("admin", "admin-secret"), ("alice", "a;b=c {d}")]);
    let (name, password) = module.login().expect("there is a login");
    assert_eq!((name, password.expose()), ("admin", "admin-secret"));
    assert!(!format!("{module:?}").contains("secret"), "{module:?}");
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule REQUIRED username=ann password='x';";
    let scram = LoginModule::parse(scram).expect("it is good");
    assert_eq!((scram.kind(), scram.users().users().count()), (LoginModuleKind::Scram, 0));
    assert!(LoginModule::parse("m.Krb5LoginModule required;").expect("it is good").login().is_none());
}

#[test]
fn options_are_what_java_reads() {
    // The results of Kafka 3.9.1's JaasContext on OpenJDK 17. Where it rejects the input, the text is taken literally.
    for (text, wanted) in [
        (r#"a=b c="d e" 'f'='g'"#, ["b", "d e", "g"]),
        (r#"a="x\n\"\101\q\4477""#, ["x\n\"Aq$77", "-", "-"]),
        (r#"a="1"c="2" a="3""#, ["3", "2", "-"]),
        (r#"a="" c='it"s' f="x\\""#, ["", "it\"s", "x\\"]),
        ("\n  // no c=1\n /* nor f=\n2 */ a=b ", ["b", "-", "-"]),
        ("a=b-c_d.$e c=\"ä李\" f=\"${user.name}\"", ["b-c_d.$e", "ä李", "${user.name}"]),
        ("a=3 c=/etc/x f=b@c==", ["3", "/etc/x", "b@c=="]),
    ] {
        let module = LoginModule::parse(&format!("m.X required {text};"))
            .unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(options(&module, &["a", "c", "f"]), wanted, "{text}");
    }
}

#[test]
fn a_file_has_sections() {
    let text = r#"
/* both servers of one machine */
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_super="adminsecret"
    user_bob="bobsecret";
};
KafkaServer { m.X required a=1; m.Y optional; };
sasl_ssl.KafkaServer { m.Z required; }; // for one listener
"Client" { };
"#;
    let file = JaasFile::parse(text).expect("it is good");
    let [server] = file.section("Server").expect("it is there") else { panic!("it has one module") };
    assert_eq!(server.kind(), LoginModuleKind::Digest);
    assert_eq!(users(&server.users()), [("bob", "bobsecret"), ("super", "adminsecret")]);
    let classes = |modules: Option<&[LoginModule]>| -> Vec<String> {
        modules.unwrap_or_default().iter().map(|module| module.class().to_owned()).collect()
    };
    assert_eq!(classes(file.listener("SASL_SSL")), ["m.Z"]);
    assert_eq!(classes(file.listener("PLAINTEXT")), ["m.X", "m.Y"]);
    assert!(file.section("Client").is_some_and(<[_]>::is_empty) && file.section("server").is_none());
    assert!(JaasFile::parse("\u{feff}// nothing\n").expect("it is good").listener("A").is_none());
}

#[test]
fn errors_contain_the_position_and_no_secret() {
    for (text, part) in [
        ("", "a login module class is missing"),
        ("m.X", "is missing"),
        ("m.X user_a=\"secret\";", "m.X must be followed by required"),
        ("m.X required user_a=\"secret\"", "the ; after the options of m.X is missing"),
        ("m.X required user_a;", "a = is missing after user_a"),
        ("m.X required user_a=;", "user_a has no value"),
        ("m.X required user_a=\"secret\nsecret\";", "unterminated quote"),
        ("m.X required user_a=\"secret\"; m.Y required;", "only one login module"),
        ("m.X required /* user_a=\"secret\";", "unterminated comment"),
    ] {
        let error = LoginModule::parse(text).expect_err(text).to_string();
        assert!(
            error.contains(part) && error.contains("line 1") && !error.contains("secret"),
            "{text}: {error}"
        );
    }
    for (text, part) in [
        ("Server { m.X required; }", "a ; is missing after the }"),
        ("Server { m.X required\n};", "line 2: the ; after the options"),
        ("Server {\n m.X required;", "line 2: a } is missing"),
        ("m.X required;", "a { is missing"),
        ("Server { m.X required; };\nServer { m.X required; };", "line 2: duplicate section Server"),
        ("Server { m.X required user_a=\"${secret}\"; };", "user_a refers to a Java system property"),
    ] {
        let error = JaasFile::parse(text).expect_err(text).to_string();
        assert!(error.contains(part) && !error.contains("secret"), "{text}: {error}");
    }
}

#[test]
fn properties_are_expanded_in_the_needed_sections() {
    let text =
        r#"Server { m.X required a="${p}${/}${p}" b="${{p}} ${p"; }; Client { m.X required a="${unset}"; };"#;
    let file = JaasFile::parse_sections(text, &|name| name == "Server", &|name| {
        (name == "p").then(|| "${v}".to_owned())
    })
    .expect("it is valid");
    assert_eq!(
        options(&file.section("Server").expect("it is needed")[0], &["a", "b"]),
        ["${v}/${v}", "${{p}} ${p"]
    );
    assert!(file.section("Client").is_none());
    assert!(JaasFile::parse_sections(text, &|_| true, &|_| Some(String::new())).is_err());
}
