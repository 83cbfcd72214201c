//! Tests of identities: names from certificates, and one subject for both protocols.

use security::{MappingRules, NoMatchingRule, Principal, Proof, Subject, SubjectRules, parse_super_users};

fn rules(text: &str) -> MappingRules {
    text.parse().unwrap_or_else(|error| panic!("{error}"))
}

fn name(text: &str, subject: &str) -> Option<String> {
    rules(text).name(subject)
}

#[test]
fn the_first_rule_that_fits_the_whole_subject_names_the_user() {
    let text = r"RULE:^CN=([^,]+),OU=Staff,.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),DC=(.*?),DC=(.*?)$/$1@$3.$4/U ,RULE:.*UID=(\w+)/u-$1/,DEFAULT";
    for (subject, wanted) in [
        ("CN=Ann,OU=Staff,O=X", "ann"),
        ("CN=bob,OU=a,DC=b,DC=com", "BOB@B.COM"),
        ("O=x,UID=carl", "u-carl"),
        ("O=x,UID=carl,C=DE", "O=x,UID=carl,C=DE"),
        ("", ""),
    ] {
        assert_eq!(name(text, subject).as_deref(), Some(wanted), "{subject}");
    }
    assert_eq!(name("RULE:^CN=ann$/ann/", "CN=bob"), None, "no rule, no name");
    assert_eq!(name("", "CN=bob"), None);
    assert_eq!(MappingRules::default().name("CN=bob").as_deref(), Some("CN=bob"));
}

#[test]
fn replacements_are_javas() {
    // The results of Kafka 3.9's SslPrincipalMapper on OpenJDK 17.
    for (text, subject, wanted) in [
        ("RULE:.*/x/", "abc", "xx"),
        ("RULE:.+/x/", "abc", "x"),
        ("RULE:CN=(.*?)/<$1>/", "CN=ann", "<>ann"),
        ("RULE:^(.)(.)(.)$/$3$1$4/", "abc", "ca$4"),
        ("RULE:^(.)(.)(.)$/$10/", "abc", "a0"),
        ("RULE:^(.)(.)(.)$/$0-$02/", "abc", "abc-b"),
        (r"RULE:^(.*)$/\$1\/$1/", "abc", "$1/abc"),
        ("RULE:^(?<who>.*)$/${who}!/", "abc", "abc!"),
        ("RULE:^(a)|(b)$/[$2]/", "b", "[b]"),
        (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/", r"CN=Doe\, Ann,O=x", r"Doe\, Ann"),
        ("RULE:^CN=([^,DEFAULT,]+)(,.*|$)/$1/", "CN=ann,O=x", "ann"),
        ("RULE:^(.*)$/$1/U", "straße", "STRASSE"),
    ] {
        assert_eq!(name(text, subject).as_deref(), Some(wanted), "{text}");
    }
}

#[test]
fn blanks_and_empty_rules_do_not_count() {
    for text in ["  DEFAULT  ", ",, ,DEFAULT, ,", "RULE:a/b/ ,  DEFAULT", "RULE:a/b/L,DEFAULT"] {
        assert_eq!(name(text, "CN=x").as_deref(), Some("CN=x"), "{text:?}");
    }
    assert_eq!(name("RULE: a / b /", " a ").as_deref(), Some(" b "), "but blanks of a rule do");
}

#[test]
fn invalid_rules_are_rejected_and_named() {
    for (text, part) in [
        ("default", "neither DEFAULT nor RULE:"),
        ("DEFAULT/L", "expected a comma"),
        ("DEFAULT DEFAULT", "expected a comma"),
        ("rule:^a$/b/", "neither DEFAULT nor RULE:"),
        ("RULE:^a$/b", "RULE:pattern/replacement/"),
        ("RULE:^a$", "RULE:pattern/replacement/"),
        ("RULE:^a$/b/L/U", "expected a comma"),
        ("RULE:^a$/b/LU", "expected a comma"),
        ("DEFAULT, RULE:^(a$/b/", "`RULE:^(a$/b/`"),
        ("RULE:(?=a)b/c/", "`(?=` is not supported"),
        ("RULE:^a$/$1/", "no group 1"),
        ("RULE:^(a)$/$/", "must name a group"),
        ("RULE:^(a)$/${b}/", "no group `b`"),
    ] {
        let error = text.parse::<MappingRules>().expect_err(text).to_string();
        assert!(
            error.starts_with("ssl.principal.mapping.rules: invalid rule `") && error.contains(part),
            "{text}: {error}"
        );
    }
}

fn subject(rules: &SubjectRules, proof: &Proof) -> Subject {
    rules.subject(proof).expect("a rule fits")
}

fn ids(subject: &Subject) -> Vec<String> {
    subject.ids().iter().map(|id| format!("{id:?}")).collect()
}

fn certificate(subject: &str) -> Proof {
    Proof::Certificate { subject: subject.to_owned() }
}

#[test]
fn each_proof_yields_one_subject_for_both_protocols() {
    let rules = SubjectRules { mapping: rules("RULE:^CN=(.*?),.*$/$1/"), ..SubjectRules::default() };
    let anonymous = subject(&rules, &Proof::Nothing);
    assert_eq!(anonymous, Subject::anonymous());
    assert_eq!(anonymous.principal().to_string(), "User:ANONYMOUS");
    let ann = subject(&rules, &certificate("CN=ann,O=x"));
    assert_eq!(
        (ann.principal(), ids(&ann)),
        (&Principal::user("ann"), vec!["x509:CN=ann,O=x".into(), "sasl:ann".into()])
    );
    assert_eq!(rules.subject(&certificate("O=x")), Err(NoMatchingRule("O=x".to_owned())));
    let bob = subject(&rules, &Proof::Sasl { name: "bob".to_owned() });
    assert_eq!((bob.principal(), ids(&bob)), (&Principal::user("bob"), vec!["sasl:bob".into()]));
    let kerberos = Proof::Kerberos { name: "bob".to_owned(), principal: "bob@X.COM".to_owned() };
    let kerberos = subject(&rules, &kerberos);
    assert_eq!(
        (kerberos.principal(), ids(&kerberos)),
        (bob.principal(), vec!["sasl:bob".into(), "sasl:bob@X.COM".into()])
    );
    let token = subject(&rules, &Proof::Token { owner: Principal::user("bob") });
    assert_eq!((token.principal(), token.ids()), (bob.principal(), bob.ids()));
    assert!(token.is_token_authenticated() && !bob.is_token_authenticated());
    assert!([anonymous, ann, bob, token].iter().all(|subject| !subject.is_super()));
}

#[test]
fn a_super_user_of_one_protocol_is_one_of_the_other() {
    let rules = SubjectRules {
        super_users: parse_super_users("User:CN=node,O=x;User:root;User:ANONYMOUS").expect("they are good"),
        sasl_super_users: ["zk".to_owned()].into(),
        x509_super_user: Some("CN=admin".to_owned()),
        ..SubjectRules::default()
    };
    let sasl = |name: &str| Proof::Sasl { name: name.to_owned() };
    for proof in [certificate("CN=node,O=x"), certificate("CN=admin"), sasl("root"), sasl("zk")] {
        let subject = subject(&rules, &proof);
        assert!(subject.is_super(), "{proof:?}");
        assert_eq!(ids(&subject)[0], "super:", "{proof:?}");
    }
    for proof in [certificate("CN=node"), sasl("CN=admin"), sasl("super"), sasl("ann")] {
        let subject = subject(&rules, &proof);
        assert!(!subject.is_super() && !ids(&subject).contains(&"super:".to_owned()), "{proof:?}");
    }
}

#[test]
fn anonymous_is_never_the_superuser_of_the_tree() {
    let super_users = parse_super_users("User:ANONYMOUS").expect("they are good");
    let rules = SubjectRules { super_users, ..SubjectRules::default() };
    let anonymous = subject(&rules, &Proof::Nothing);
    assert!(anonymous.is_super(), "Kafka's brokers without logins trust each other this way");
    assert_eq!(anonymous.ids(), []);
}
