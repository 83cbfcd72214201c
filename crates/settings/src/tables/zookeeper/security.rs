//! ZooKeeper's keys of identities, SASL, TLS and auditing.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { SECURITY, Nothing(OWN_LOGIN);
    "DigestAuthenticationProvider.digestAlg", ZooKeeperProperty, String, Some("SHA1"), Any,
        "The digest of passwords in ids of the scheme `digest`.",
        Only(&["SHA1", "SHA-1"], "ids of the scheme digest are SHA-1; ids with another digest match nobody");
    "DigestAuthenticationProvider.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether clients may prove who they are by the scheme `digest`.",
        Acts;
    "DigestAuthenticationProvider.superDigest", ZooKeeperProperty, String, None, Any,
        "The user that may do everything, as super:base64(sha1(super:password)). superDigest is the same key.",
        Acts;
    "IPAuthenticationProvider.usexforwardedfor", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the AdminServer takes a client's address from the header X-Forwarded-For.",
        Only(&["false"], "a client is known by the address that he connects from");
    "SASLAuthenticationProvider.superPassword", ZooKeeperProperty, Password, None, Any,
        "The password of the SASL user `super`.",
        Nothing("the SASL user super is one like any other; name it in superUser and give it a password in the JAAS file");
    "X509AuthenticationProvider.superUser", ZooKeeperProperty, String, None, Any,
        "The certificate's subject that may do everything.",
        Acts;
    "allowSaslFailedClients", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a client whose SASL login failed may stay, as somebody who has proven nothing.",
        Acts;
    "audit.enable", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the server tells who changed what, in lines of the targets `zookeeper.audit` and `kafka.authorizer.logger`.",
        Acts;
    "audit.impl.class", ZooKeeperProperty, String, None, Any,
        "The class that writes the audit log.",
        Nothing(NO_JAVA);
    "authProvider.N", ZooKeeperProperty, String, None, Any,
        "A class that proves who clients are.",
        Only(
            &[
                "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
                "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
                "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            ],
            "clients prove who they are by digest, ip, sasl and x509, and ACLs with other schemes are refused"
        );
    "enforce.auth.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clients must have proved who they are before any request.",
        Acts;
    "enforce.auth.schemes", ZooKeeperProperty, List, None, LIST,
        "The schemes of which a client must have used one, if enforce.auth.enabled is true: digest, ip, sasl, x509.",
        Acts;
    "ensembleAuthName", ZooKeeperProperty, List, None, LIST,
        "Names of this ensemble, of which clients of the scheme `ensemble` must name one.",
        Nothing("the scheme ensemble is not available");
    "java.security.auth.login.config", ZooKeeperProperty, String, None, Any,
        "The JAAS file. Its section Server lists the users who may log in by SASL, as user_NAME=\"password\", or names a keytab; KafkaServer is for Kafka listeners.",
        Acts;
    "kerberos.canonicalizeHostNames", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether host names in principals are looked up first.";
    "kerberos.minReLoginTimeMs", ZooKeeperProperty, Long, Some("60000"), Any,
        "The shortest time between two Kerberos logins, in milliseconds.";
    "kerberos.removeHostFromPrincipal", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the host is cut off a client's principal.",
        Acts;
    "kerberos.removeRealmFromPrincipal", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the realm is cut off a client's principal.",
        Acts;
    "kinit", ZooKeeperProperty, String, Some("/usr/bin/kinit"), Any,
        "The path of the kinit command.";
    "letAnySaslUserDoX", ZooKeeperProperty, String, None, Any,
        "An id that every SASL user counts as.",
        Nothing("an ACL that is for everybody says world:anyone");
    "quorum.auth.enableSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether servers log in at each other.",
        Differs("They do with quorum.auth.serverRequireSasl=true, all by one name, and need sslQuorum=true for it.");
    "quorum.auth.kerberos.servicePrincipal", ZooCfg, String, Some("zkquorum/localhost"), Any,
        "The Kerberos principal of the servers.";
    "quorum.auth.learner.saslLoginContext", ZooCfg, String, Some("QuorumLearner"), Any,
        "The section of the JAAS file for connecting servers.",
        Acts;
    "quorum.auth.learnerRequireSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether a server only connects to servers that log in.",
        Only(&["true"], "a server knows whom it has called by the certificate");
    "quorum.auth.server.saslLoginContext", ZooCfg, String, Some("QuorumServer"), Any,
        "The section of the JAAS file for servers that are connected to.",
        Acts;
    "quorum.auth.serverRequireSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether a server only takes connections of servers that log in.",
        Acts;
    "requireKerberosConfig", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a missing Kerberos configuration stops the start.";
    "sasl.serverconfig", ZooKeeperProperty, String, Some("Server"), Any,
        "The section of the JAAS file with the users who may log in.",
        Acts;
    "security.auth_to_local", ZooKeeperProperty, String, Some("DEFAULT"), Any,
        "Rules that shorten Kerberos principals to names.",
        Acts;
    "server.principal", ZooKeeperProperty, String, None, Any,
        "The Kerberos principal that clients expect of the server.";
    "server.realm", ZooKeeperProperty, String, None, Any,
        "The Kerberos realm that clients expect of the server.";
    "sessionRequireClientSASLAuth", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clients must have logged in by SASL before any request.",
        Acts;
    "superUser", ZooKeeperProperty, String, None, Any,
        "The SASL user that may do everything.",
        Acts;
    "superUser.N", ZooKeeperProperty, String, None, Any,
        "A further SASL user that may do everything.",
        Acts;
}

zookeeper_rows! { TLS, Acts;
    "client.certReload", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether changed key and trust stores are read again.",
        Only(&["true"], "changed stores are always read again, within a minute");
    "client.portUnification", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clientPort takes TLS connections, too.",
        Acts;
    "fips-mode", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether only what FIPS allows is used for TLS.",
        Nothing("TLS is spoken by one library, with what is safe today");
    "portUnification", ZooCfg, Boolean, Some("false"), Any,
        "Whether servers take connections with and without TLS from each other.",
        Acts;
    "secureClientPort", ZooCfg, Int, None, Any,
        "The port for clients with TLS.",
        Acts;
    "secureClientPortAddress", ZooCfg, String, None, Any,
        "The address on which secureClientPort listens.",
        Acts;
    "ssl.authProvider", ZooKeeperProperty, String, Some("x509"), Any,
        "The scheme that turns a client's certificate into an id.",
        Only(&["x509"], "a certificate proves an id of the scheme x509");
    "ssl.sslProvider", ZooKeeperProperty, String, Some("JDK"), Any,
        "The library that does TLS for clients.",
        Nothing(NO_JAVA);
    "sslQuorum", ZooCfg, Boolean, Some("false"), Any,
        "Whether servers talk to each other over TLS at the ports of their lines server.N, with the keys ssl.quorum.*.";
    "sslQuorumReloadCertFiles", ZooCfg, Boolean, Some("false"), Any,
        "Whether servers read changed key and trust stores again.",
        Only(&["true"], "changed stores are always read again, within a minute");
}

/// Writes the keys that exist for clients (`ssl.`) and for other servers (`ssl.quorum.`) alike.
macro_rules! tls_rows {
    ($table:ident, $prefix:literal, $of_names:expr) => {
        zookeeper_rows! { $table, Acts;
            concat!($prefix, "allowReverseDnsLookup"), ZooKeeperProperty, Boolean, None, Any,
                "Whether a certificate may be matched to the name that the peer's address stands for.",
                Only(&["false"], "names are compared with the host that was connected to");
            concat!($prefix, "ciphersuites"), ZooKeeperProperty, List, None, LIST,
                "The cipher suites that may be used.";
            concat!($prefix, "clientAuth"), ZooKeeperProperty, String, Some("need"), Any,
                "Whether the connecting side must (`need`), may (`want`) or need not (`none`) show a certificate.";
            concat!($prefix, "clientHostnameVerification"), ZooKeeperProperty, Boolean, None, Any,
                "Whether the connecting side's certificate must fit its host name.",
                Only(&["false"], "the connecting side is known by its certificate, wherever it is");
            concat!($prefix, "context.supplier.class"), ZooKeeperProperty, String, None, Any,
                "A class that makes the TLS context.",
                Nothing(NO_JAVA);
            concat!($prefix, "crl"), ZooKeeperProperty, Boolean, Some("false"), Any,
                "Whether lists of revoked certificates are checked.",
                Only(&["false"], NO_REVOCATION);
            concat!($prefix, "enabledProtocols"), ZooKeeperProperty, List, None, LIST,
                "The versions of TLS that may be used.";
            concat!($prefix, "handshakeDetectionTimeoutMillis"), ZooKeeperProperty, Int, Some("5000"), Any,
                "How long a connection may take to show whether it uses TLS, in milliseconds.",
                Nothing("nio.sessionlessCnxnTimeout says how long a client may take");
            concat!($prefix, "hostnameVerification"), ZooKeeperProperty, Boolean, Some("true"), Any,
                "Whether a server's certificate must fit its host name.",
                $of_names;
            concat!($prefix, "keyStore.location"), ZooKeeperProperty, String, None, Any,
                "The file with the key and certificate of this server.";
            concat!($prefix, "keyStore.password"), ZooKeeperProperty, Password, None, Any,
                "The password of the key store.";
            concat!($prefix, "keyStore.passwordPath"), ZooKeeperProperty, String, None, Any,
                "A file that holds the password of the key store.";
            concat!($prefix, "keyStore.type"), ZooKeeperProperty, String, None, Any,
                "The format of the key store: JKS, PEM, PKCS12 or BCFKS. Unset goes by the file's name.",
                Only(&["JKS", "PEM", "PKCS12"], "the format is told by the content, which can be JKS, PEM or PKCS12");
            concat!($prefix, "ocsp"), ZooKeeperProperty, Boolean, Some("false"), Any,
                "Whether certificates are checked online.",
                Only(&["false"], NO_REVOCATION);
            concat!($prefix, "protocol"), ZooKeeperProperty, String, None, Any,
                "The newest version of TLS.",
                Nothing("enabledProtocols says which versions may be spoken");
            concat!($prefix, "trustStore.location"), ZooKeeperProperty, String, None, Any,
                "The file with the trusted certificates.";
            concat!($prefix, "trustStore.password"), ZooKeeperProperty, Password, None, Any,
                "The password of the trust store.";
            concat!($prefix, "trustStore.passwordPath"), ZooKeeperProperty, String, None, Any,
                "A file that holds the password of the trust store.";
            concat!($prefix, "trustStore.type"), ZooKeeperProperty, String, None, Any,
                "The format of the trust store: JKS, PEM, PKCS12 or BCFKS. Unset goes by the file's name.",
                Only(&["JKS", "PEM", "PKCS12"], "the format is told by the content, which can be JKS, PEM or PKCS12");
        }
    };
}

tls_rows!(
    CLIENT_TLS,
    "ssl.",
    Only(&["true"], "it is for the connecting side, which has settings of its own")
);
tls_rows!(QUORUM_TLS, "ssl.quorum.", Acts);
