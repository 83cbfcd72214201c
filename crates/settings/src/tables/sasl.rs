//! Broker keys of SASL, principals and delegation tokens.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { SASL, Kafka, Always, Nothing(OWN_LOGIN);
    "authorizer.class.name", String, Some(""), Any, ReadOnly,
        "The authorizer class. If empty, all operations are allowed.",
        Differs("Both kafka.security.authorizer.AclAuthorizer and \
                 org.apache.kafka.metadata.authorizer.StandardAuthorizer enable Kafka ACLs. Any other \
                 class prevents startup.");
    "connections.max.reauth.ms", Long, Some("0"), Any, ReadOnly,
        "The time after which a client must re-authenticate on its connection, in milliseconds; 0 \
         disables re-authentication.",
        Acts;
    "delegation.token.expiry.check.interval.ms", Long, Some("3600000"), AtLeast(1), ReadOnly,
        "How often expired delegation tokens are removed, in milliseconds.",
        Acts;
    "delegation.token.expiry.time.ms", Long, Some("86400000"), AtLeast(1), ReadOnly,
        "How long a delegation token is valid before it must be renewed, in milliseconds.",
        Acts;
    "delegation.token.max.lifetime.ms", Long, Some("604800000"), AtLeast(1), ReadOnly,
        "The age beyond which a delegation token cannot be renewed, in milliseconds.",
        Acts;
    "delegation.token.secret.key", Password, None, Any, ReadOnly,
        "The secret that signs delegation tokens, the same on every node. Without it there are no tokens.",
        Acts;
    "principal.builder.class", Class, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
        Any, PerBroker,
        "The class that derives a principal from a connection's credentials.",
        Differs("Any other class than the default stops the start.");
    "sasl.client.callback.handler.class", Class, None, Any, ReadOnly,
        "The class that supplies credentials when the broker authenticates as a client.";
    "sasl.enabled.mechanisms", List, Some("GSSAPI"), LIST, PerBroker,
        "The enabled SASL mechanisms.",
        Differs("Zoolog supports PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER; GSSAPI needs a build with the feature `gssapi`.");
    "sasl.jaas.config", Password, None, Any, PerBroker,
        "The SASL configuration in JAAS format. On a broker, prefix the key with the listener and \
         mechanism.",
        Acts;
    "sasl.kerberos.kinit.cmd", String, Some("/usr/bin/kinit"), Any, PerBroker,
        "The path of the kinit command.";
    "sasl.kerberos.min.time.before.relogin", Long, Some("60000"), Any, PerBroker,
        "The shortest time between two refreshes of the Kerberos login, in milliseconds.";
    "sasl.kerberos.principal.to.local.rules", List, Some("DEFAULT"), LIST, PerBroker,
        "Rules that map Kerberos principals to usernames; the first match applies.",
        Acts;
    "sasl.kerberos.service.name", String, None, Any, PerBroker,
        "The service part of the broker's Kerberos principal.",
        Nothing("the principal option of Krb5LoginModule specifies the service");
    "sasl.kerberos.ticket.renew.jitter", Double, Some("0.05"), Any, PerBroker,
        "The jitter added to the ticket renewal time.";
    "sasl.kerberos.ticket.renew.window.factor", Double, Some("0.8"), Any, PerBroker,
        "The fraction of a ticket's lifetime after which it is renewed.";
    "sasl.login.callback.handler.class", Class, None, Any, ReadOnly,
        "The class that supplies the credentials of a login.";
    "sasl.login.class", Class, None, Any, ReadOnly,
        "The class that performs a login.";
    "sasl.login.connect.timeout.ms", Int, None, Any, ReadOnly,
        "The connection timeout for an external identity provider, in milliseconds.";
    "sasl.login.read.timeout.ms", Int, None, Any, ReadOnly,
        "The read timeout for an external identity provider, in milliseconds.";
    "sasl.login.refresh.buffer.seconds", Short, Some("300"), Any, PerBroker,
        "The minimum remaining lifetime of a credential at its refresh, in seconds.";
    "sasl.login.refresh.min.period.seconds", Short, Some("60"), Any, PerBroker,
        "The shortest time between two refreshes of a credential, in seconds.";
    "sasl.login.refresh.window.factor", Double, Some("0.8"), Any, PerBroker,
        "The fraction of a credential's lifetime after which it is refreshed.";
    "sasl.login.refresh.window.jitter", Double, Some("0.05"), Any, PerBroker,
        "The jitter added to the credential refresh time.";
    "sasl.login.retry.backoff.max.ms", Long, Some("10000"), Any, ReadOnly,
        "The maximum retry backoff for an external identity provider, in milliseconds.";
    "sasl.login.retry.backoff.ms", Long, Some("100"), Any, ReadOnly,
        "The initial retry backoff for an external identity provider, in milliseconds.";
    "sasl.mechanism.controller.protocol", String, Some("GSSAPI"), Any, ReadOnly,
        "The SASL mechanism between nodes and controllers.",
        Differs("It must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.");
    "sasl.mechanism.inter.broker.protocol", String, Some("GSSAPI"), Any, PerBroker,
        "The SASL mechanism between brokers.",
        Differs("It must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.");
    "sasl.oauthbearer.assertion.algorithm", String, Some("RS256"),
        OneOfIgnoringCase(&["ES256", "RS256"]), ReadOnly,
        "The algorithm that signs the assertion sent to an OAuth service.";
    "sasl.oauthbearer.assertion.claim.aud", String, None, Any, ReadOnly,
        "The audience claim of the assertion sent to an OAuth service.";
    "sasl.oauthbearer.assertion.claim.exp.seconds", Int, Some("300"), Between(0, 86400), ReadOnly,
        "How far in the future the assertion expires, in seconds.";
    "sasl.oauthbearer.assertion.claim.iss", String, None, Any, ReadOnly,
        "The issuer claim of the assertion sent to an OAuth service.";
    "sasl.oauthbearer.assertion.claim.jti.include", Boolean, Some("false"), Any, ReadOnly,
        "Whether each assertion carries a unique id.";
    "sasl.oauthbearer.assertion.claim.nbf.seconds", Int, Some("60"), Between(0, 3600), ReadOnly,
        "How far in the past the assertion becomes valid, in seconds.";
    "sasl.oauthbearer.assertion.claim.sub", String, None, Any, ReadOnly,
        "The subject claim of the assertion sent to an OAuth service.";
    "sasl.oauthbearer.assertion.file", String, None, Any, ReadOnly,
        "A file with a pregenerated assertion for an OAuth service.";
    "sasl.oauthbearer.assertion.private.key.file", String, None, Any, ReadOnly,
        "The file of the private key that signs assertions, in PEM form.";
    "sasl.oauthbearer.assertion.private.key.passphrase", Password, None, Any, ReadOnly,
        "The passphrase of the private key that signs assertions.";
    "sasl.oauthbearer.assertion.template.file", String, None, Any, ReadOnly,
        "A JSON file with headers and claims for assertions.";
    "sasl.oauthbearer.client.credentials.client.id", String, None, Any, ReadOnly,
        "The client id for OAuth's client credentials grant.";
    "sasl.oauthbearer.client.credentials.client.secret", Password, None, Any, ReadOnly,
        "The client secret for OAuth's client credentials grant.";
    "sasl.oauthbearer.clock.skew.seconds", Int, Some("30"), Any, ReadOnly,
        "How far the clocks of this node and the OAuth service may differ, in seconds.",
        Acts;
    "sasl.oauthbearer.expected.audience", List, Some(""), LIST, ReadOnly,
        "The accepted audiences; a token must contain at least one. Empty skips the check.",
        Acts;
    "sasl.oauthbearer.expected.issuer", String, None, Any, ReadOnly,
        "The required token issuer. Unset skips the check.",
        Acts;
    "sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, Some("3600000"), Any, ReadOnly,
        "How often the JWKS is refreshed, in milliseconds.",
        Acts;
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, Some("10000"), Any, ReadOnly,
        "The maximum retry backoff for fetching the JWKS, in milliseconds.",
        Differs("It is also the minimum interval between refreshes triggered by an unknown key ID.");
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, Some("100"), Any, ReadOnly,
        "The initial retry backoff for fetching the JWKS, in milliseconds.",
        Acts;
    "sasl.oauthbearer.jwks.endpoint.url", String, None, Any, ReadOnly,
        "The HTTP(S) or file URL of the identity provider's signing keys (JWKS).",
        Acts;
    "sasl.oauthbearer.jwt.retriever.class", Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
        Any, ReadOnly,
        "The class that fetches tokens.";
    "sasl.oauthbearer.jwt.validator.class", Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
        Any, ReadOnly,
        "The class that checks tokens.",
        Differs("Kafka's DefaultJwtValidator and BrokerJwtValidator are supported. Any other class prevents startup.");
    "sasl.oauthbearer.scope", String, None, Any, ReadOnly,
        "The scope that is requested from the OAuth service.";
    "sasl.oauthbearer.scope.claim.name", String, Some("scope"), Any, ReadOnly,
        "The claim of a token that holds its scopes.",
        Nothing("permissions come from ACLs, not scopes");
    "sasl.oauthbearer.sub.claim.name", String, Some("sub"), Any, ReadOnly,
        "The claim of a token that holds the user.",
        Acts;
    "sasl.oauthbearer.token.endpoint.url", String, None, Any, ReadOnly,
        "The HTTP(S) or file URL of the token endpoint.";
    "sasl.server.callback.handler.class", Class, None, Any, ReadOnly,
        "The class that checks credentials on the server, written with the prefix of a listener and a \
         mechanism.",
        Differs("Kafka's built-in classes are supported; any other prevents startup. If unset, \
                 OAUTHBEARER checks signatures if sasl.oauthbearer.jwks.endpoint.url is set.");
    "sasl.server.max.receive.size", Int, Some("524288"), Any, ReadOnly,
        "The maximum message size before authentication, in bytes.",
        Acts;
    "security.providers", String, None, Any, ReadOnly,
        "Classes that register further security algorithms, in order.",
        Nothing(NO_JAVA);
}

server_rows! { AUTHORIZER, KafkaAuthorizer, WhenSet, Acts;
    "allow.everyone.if.no.acl.found", Boolean, Some("false"), Any, ReadOnly,
        "Whether all users can access resources that have no ACL.";
    "super.users", String, Some(""), Any, ReadOnly,
        "Semicolon-separated principals, such as User:ann, that bypass ACLs and can act as cluster nodes.";
}
