"""TLS, logins and rights, seen by clients and tools that are not ours."""
