"""The client protocol without I/O: nothing in this package uses a socket, a thread or a clock.

The classes are not thread-safe. The Driver's lock protects them all.
"""
