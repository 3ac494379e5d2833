"""The client protocol without I/O: nothing in this package uses a socket, starts a thread or reads a clock.

The I/O thread owns these objects. Other threads read their attributes, and call only the methods that are marked "Any
thread". Each of those changes the state in steps that are valid on their own, so an exception such as KeyboardInterrupt
may end it anywhere. Other threads make all further changes through Driver.post().
"""
