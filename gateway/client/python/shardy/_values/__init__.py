"""Encodes values as data, in the client and in jobs. It takes the place of pickle, which would run a worker's code.

_codec has the format and the built-in types. _compounds lists the types of libraries that travel as plain parts, and
_arrays, _times, _columns and _frames take them apart. _expressions does so for SymPy, and _layout for other instances.
_stored has the content that a job reads from a file instead of the encoding.

- A decoder MUST accept hostile input. It constructs only listed types, and checks every part that a library would trust.
- These modules are sent to jobs, so they MUST NOT import any other part of shardy. The rules of _job apply to them.
"""
