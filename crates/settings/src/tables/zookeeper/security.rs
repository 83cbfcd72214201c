//! ZooKeeper's keys of identities, SASL, TLS and auditing.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { SECURITY, Nothing(OWN_LOGIN);
    "DigestAuthenticationProvider.digestAlg", ZooKeeperProperty, String, Some("SHA1"), Any,
        "The hash algorithm of the `digest` scheme.",
        RefusedUnless(&["SHA1", "SHA-1"], "digest IDs always use SHA-1, so ACLs with other digests would match no client");
    "DigestAuthenticationProvider.enabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether `digest` authentication is enabled.",
        Acts;
    "DigestAuthenticationProvider.superDigest", ZooKeeperProperty, String, None, Any,
        "The super user's digest, as super:base64(sha1(super:password)). superDigest is an alias.",
        Acts;
    "IPAuthenticationProvider.usexforwardedfor", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the AdminServer takes a client's address from the header X-Forwarded-For.",
        Refused("ip ACLs apply to the address of the connection, which would be the proxy's; remove this key");
    "SASLAuthenticationProvider.superPassword", ZooKeeperProperty, Password, None, Any,
        "The password of the SASL user `super`.",
        Differs("That user has special permissions only with superUser=super.");
    "X509AuthenticationProvider.superUser", ZooKeeperProperty, String, None, Any,
        "The certificate subject of the super user.",
        Acts;
    "allowSaslFailedClients", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a client stays connected, unauthenticated, after SASL authentication fails.",
        Acts;
    "audit.enable", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether audit logging is enabled, with the log targets `zookeeper.audit`, `kafka.authorizer.logger` and `schema.registry.audit`.",
        Acts;
    "audit.impl.class", ZooKeeperProperty, String, None, Any,
        "The class that writes the audit log.",
        Nothing(NO_JAVA);
    "authProvider.N", ZooKeeperProperty, String, None, Any,
        "An authentication provider class.",
        RefusedUnless(
            &[
                "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
                "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
                "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
                "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            ],
            "Java classes cannot be loaded; the built-in schemes are digest, ensemble, ip, sasl and x509"
        );
    "enforce.auth.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clients must authenticate before sending requests.",
        Acts;
    "enforce.auth.schemes", ZooKeeperProperty, List, None, LIST,
        "The authentication schemes that satisfy enforce.auth.enabled: digest, ip, sasl, x509.",
        Acts;
    "ensembleAuthName", ZooKeeperProperty, List, None, LIST,
        "The ensemble names that the `ensemble` authentication scheme accepts.",
        Acts;
    "java.security.auth.login.config", ZooKeeperProperty, String, None, Any,
        "The JAAS file. Its Server section lists SASL users as user_NAME=\"password\" or specifies a keytab; its KafkaServer section configures Kafka listeners.",
        Acts;
    "kerberos.canonicalizeHostNames", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether host names in principals are canonicalized.";
    "kerberos.minReLoginTimeMs", ZooKeeperProperty, Long, Some("60000"), Any,
        "The shortest time between two Kerberos logins, in milliseconds.";
    "kerberos.removeHostFromPrincipal", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the host is removed from a client's principal.",
        Acts;
    "kerberos.removeRealmFromPrincipal", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the realm is removed from a client's principal.",
        Acts;
    "kinit", ZooKeeperProperty, String, Some("/usr/bin/kinit"), Any,
        "The path of the kinit command.";
    "letAnySaslUserDoX", ZooKeeperProperty, String, None, Any,
        "An ACL ID that matches every SASL user.",
        Nothing("such an ID matches only the user of that name; list the users in the ACL");
    "quorum.auth.enableSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether servers authenticate to each other with SASL.",
        Differs("They use the passwords of a DigestLoginModule; Kerberos is not supported.");
    "quorum.auth.kerberos.servicePrincipal", ZooCfg, String, Some("zkquorum/localhost"), Any,
        "The Kerberos principal of the servers.";
    "quorum.auth.learner.saslLoginContext", ZooCfg, String, Some("QuorumLearner"), Any,
        "The JAAS section for outgoing quorum connections.",
        Acts;
    "quorum.auth.learnerRequireSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether outgoing quorum connections require SASL.",
        Acts;
    "quorum.auth.server.saslLoginContext", ZooCfg, String, Some("QuorumServer"), Any,
        "The JAAS section for incoming quorum connections.",
        Acts;
    "quorum.auth.serverRequireSasl", ZooCfg, Boolean, Some("false"), Any,
        "Whether incoming quorum connections require SASL.",
        Acts;
    "requireKerberosConfig", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a missing Kerberos configuration prevents startup.";
    "sasl.serverconfig", ZooKeeperProperty, String, Some("Server"), Any,
        "The JAAS section that lists client accounts.",
        Acts;
    "security.auth_to_local", ZooKeeperProperty, String, Some("DEFAULT"), Any,
        "Rules that map Kerberos principals to usernames.",
        Acts;
    "server.principal", ZooKeeperProperty, String, None, Any,
        "The Kerberos principal that clients expect of the server.";
    "server.realm", ZooKeeperProperty, String, None, Any,
        "The Kerberos realm that clients expect of the server.";
    "sessionRequireClientSASLAuth", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clients must authenticate with SASL before sending requests.",
        Acts;
    "superUser", ZooKeeperProperty, String, None, Any,
        "The SASL super user.",
        Acts;
    "superUser.N", ZooKeeperProperty, String, None, Any,
        "An additional SASL super user.",
        Acts;
}

zookeeper_rows! { TLS, Acts;
    "client.certReload", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether changed key and trust stores are reloaded.",
        Only(&["true"], "changed stores are always reloaded within a minute");
    "client.portUnification", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether clientPort also accepts TLS connections.",
        Acts;
    "fips-mode", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether ZooKeeper uses only Java's own TLS trust managers and FIPS-approved SASL mechanisms.",
        Nothing(TLS_INSIDE);
    "portUnification", ZooCfg, Boolean, Some("false"), Any,
        "Whether the quorum port accepts both TLS and plaintext connections.",
        Acts;
    "secureClientPort", ZooCfg, Int, None, Any,
        "The port for clients with TLS.",
        Acts;
    "secureClientPortAddress", ZooCfg, String, None, Any,
        "The address on which secureClientPort listens.",
        Acts;
    "ssl.authProvider", ZooKeeperProperty, String, Some("x509"), Any,
        "The scheme that turns a client's certificate into an id.",
        RefusedUnless(&["x509"], "custom certificate authentication providers cannot be loaded");
    "ssl.sslProvider", ZooKeeperProperty, String, Some("JDK"), Any,
        "The TLS provider for client connections.",
        Nothing(NO_JAVA);
    "sslQuorum", ZooCfg, Boolean, Some("false"), Any,
        "Whether the quorum ports in server.N use TLS, as configured by ssl.quorum.*.";
    "sslQuorumReloadCertFiles", ZooCfg, Boolean, Some("false"), Any,
        "Whether changed quorum key and trust stores are reloaded.",
        Only(&["true"], "changed stores are always reloaded within a minute");
}

/// Writes the keys that exist for clients (`ssl.`) and for other servers (`ssl.quorum.`) alike.
macro_rules! tls_rows {
    ($table:ident, $prefix:literal, $of_names:expr) => {
        zookeeper_rows! { $table, Acts;
            concat!($prefix, "allowReverseDnsLookup"), ZooKeeperProperty, Boolean, None, Any,
                "Whether hostname verification can use a reverse DNS lookup.",
                Only(&["false"], "certificates are verified against the configured host name");
            concat!($prefix, "ciphersuites"), ZooKeeperProperty, List, None, LIST,
                "The cipher suites that may be used.";
            concat!($prefix, "clientAuth"), ZooKeeperProperty, String, Some("need"), Any,
                "Whether a client certificate (mTLS) is required (`need`), optional (`want`) or not used (`none`).";
            concat!($prefix, "clientHostnameVerification"), ZooKeeperProperty, Boolean, None, Any,
                "Whether a client's certificate must match its host name.",
                Refused("client certificates are not compared with the client's address; remove this key");
            concat!($prefix, "context.supplier.class"), ZooKeeperProperty, String, None, Any,
                "A class that supplies the TLS context.",
                Refused("Java classes cannot be loaded; configure a key store and a trust store");
            concat!($prefix, "crl"), ZooKeeperProperty, Boolean, Some("false"), Any,
                "Whether certificate revocation lists (CRLs) are checked.",
                Refused(NO_REVOCATION);
            concat!($prefix, "enabledProtocols"), ZooKeeperProperty, List, None, LIST,
                "The versions of TLS that may be used.";
            concat!($prefix, "handshakeDetectionTimeoutMillis"), ZooKeeperProperty, Int, Some("5000"), Any,
                "The timeout for detecting whether a connection uses TLS, in milliseconds.",
                Nothing("nio.sessionlessCnxnTimeout sets the timeout");
            concat!($prefix, "hostnameVerification"), ZooKeeperProperty, Boolean, Some("true"), Any,
                "Whether a server's certificate must match its host name.",
                $of_names;
            concat!($prefix, "keyStore.location"), ZooKeeperProperty, String, None, Any,
                "The file with the key and certificate of this server.";
            concat!($prefix, "keyStore.password"), ZooKeeperProperty, Password, None, Any,
                "The password of the key store.";
            concat!($prefix, "keyStore.passwordPath"), ZooKeeperProperty, String, None, Any,
                "A file that holds the password of the key store.";
            concat!($prefix, "keyStore.type"), ZooKeeperProperty, String, None, Any,
                "The format of the key store: JKS, PEM, PKCS12 or BCFKS. If unset, the file extension determines it.",
                Only(&["JKS", "PEM", "PKCS12"], "the format (JKS, PEM or PKCS12) is detected from the content");
            concat!($prefix, "ocsp"), ZooKeeperProperty, Boolean, Some("false"), Any,
                "Whether OCSP is enabled.",
                Refused(NO_REVOCATION);
            concat!($prefix, "protocol"), ZooKeeperProperty, String, None, Any,
                "The newest version of TLS.",
                Nothing("enabledProtocols selects the TLS versions");
            concat!($prefix, "trustStore.location"), ZooKeeperProperty, String, None, Any,
                "The file with the trusted certificates.";
            concat!($prefix, "trustStore.password"), ZooKeeperProperty, Password, None, Any,
                "The password of the trust store.";
            concat!($prefix, "trustStore.passwordPath"), ZooKeeperProperty, String, None, Any,
                "A file that holds the password of the trust store.";
            concat!($prefix, "trustStore.type"), ZooKeeperProperty, String, None, Any,
                "The format of the trust store: JKS, PEM, PKCS12 or BCFKS. If unset, the file extension determines it.",
                Only(&["JKS", "PEM", "PKCS12"], "the format (JKS, PEM or PKCS12) is detected from the content");
        }
    };
}

tls_rows!(CLIENT_TLS, "ssl.", Only(&["true"], "it is a client setting"));
tls_rows!(QUORUM_TLS, "ssl.quorum.", Acts);
