"""A module that reaches jobs only because samples imports it."""


def double(value: float) -> float:
    return 2 * value
