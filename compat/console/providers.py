"""Imitations of identity providers: the claims that each puts into an ID token of the authorization code flow."""

from dataclasses import dataclass, field

Claims = dict[str, object]


@dataclass
class Imitation:
    """A provider that is set up as the manual says."""

    # The claims of a user who may log in. `None` removes a claim of the local provider.
    claims: Claims
    # That user's name in the console.
    name: str
    # Changes to these claims, and the error that they cause.
    rejected: list[tuple[Claims, str]]
    # The claims that the provider sends only for a scope.
    scopes: dict[str, list[str]]
    # Further fields of the token response.
    response: Claims = field(default_factory=dict)
    # The claims that only the UserInfo endpoint returns.
    thin: list[str] = field(default_factory=list)


OBJECT_ID = "6f1c2d3e-0a4b-4c5d-8e9f-102132435465"
TENANT_ID = "0b9a8c7d-6e5f-4a3b-9c2d-1e0f11223344"
NOT_A_MEMBER = "not a member of a group"

# By the heading of the example in the manual.
IMITATIONS = {
    "Entra ID": Imitation(
        claims={
            "sub": "pairwise-Xq3v", "oid": OBJECT_ID, "tid": TENANT_ID, "ver": "2.0", "roles": ["Console.User"], "groups": None,
            "name": "Ann", "preferred_username": "ann@example.com", "email": "ann@example.com", "email_verified": None,
        },
        name=OBJECT_ID,
        rejected=[({"roles": None}, "has no claim roles"), ({"roles": ["Other"]}, NOT_A_MEMBER)],
        scopes={"profile": ["oid", "tid", "name", "preferred_username"], "email": ["email"]},
        # The v1.0 endpoint sends these numbers as strings.
        response={"expires_in": "3599", "ext_expires_in": "3599"},
    ),
    "Okta": Imitation(
        claims={
            "sub": "00u1a2b3c4d5", "ver": 1, "amr": ["pwd"], "idp": "00o9z8y7", "groups": ["Everyone", "platform"],
            "name": "Ann", "preferred_username": "ann@example.com", "email": "ann@example.com", "email_verified": True,
        },
        name="ann@example.com",
        rejected=[({"groups": ["Everyone"]}, NOT_A_MEMBER), ({"user_info": {"sub": "other"}}, "belongs to another user")],
        scopes={"profile": ["name", "preferred_username"], "email": ["email", "email_verified"], "groups": ["groups"]},
        # Next to an access token, the ID token has only some claims of each scope.
        thin=["groups", "email_verified"],
    ),
    "Google": Imitation(
        claims={
            "sub": "104857600123456789012", "azp": "CLIENT_ID", "hd": "example.com", "groups": None,
            "name": "Ann", "email": "ann@example.com", "email_verified": True,
        },
        name="ann@example.com",
        # A private account can have an address of the company's domain, but it has no `hd`.
        rejected=[
            ({"hd": None}, NOT_A_MEMBER), ({"hd": "example.org"}, NOT_A_MEMBER), ({"email_verified": False}, "not verified"),
        ],
        scopes={"profile": ["name"], "email": ["email", "email_verified"]},
    ),
    "Keycloak": Imitation(
        claims={
            "sub": OBJECT_ID, "azp": "zoolog-console", "typ": "ID", "groups": ["/platform"],
            "preferred_username": "ann", "email": "ann@example.com", "email_verified": False,
        },
        name="sso-ann",
        rejected=[({"groups": ["/guests/platform"]}, NOT_A_MEMBER), ({"preferred_username": "ann@example.com"}, "not verified")],
        scopes={"profile": ["preferred_username"], "email": ["email", "email_verified"]},
        response={"refresh_token": "opaque", "refresh_expires_in": 1800, "not-before-policy": 0, "session_state": OBJECT_ID},
    ),
}
