"""Data directories that released binaries have written, and what clients read from them."""
