"""Connects to an orchestrator's API. It knows nothing of pipelines or functions.

_settings finds the addresses and the token. An Endpoint makes single attempts at one address, in the encodings of _wire.
A Channel moves between the endpoints of a cluster, and asks _retry, which has no clock or socket, what follows a failure.
A Stop interrupts calls from another thread, and _waiting tells the user about long waits.

- A call that is not idempotent is repeated only if it certainly had no effect. Otherwise it raises UnknownOutcomeError.
- Connections belong to one process, so the child of a fork never uses its parent's.
- Control characters in the orchestrator's error messages are escaped.
"""
