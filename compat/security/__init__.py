"""TLS, authentication and authorization, with third-party clients and tools."""
