"""The entry point of the executor's jobs.

The file CODE_FILE has the sources and the large steps. A chunk is a list of groups, each (steps, function, ordinals, arguments). An
argument is a number, which stands for itself, or the encoding of (args, kwargs). The output is (values, errors) followed by its
length, so that the client can skip whatever the function has written to the descriptor. A value is a number or an encoding, and
errors maps the positions of failed calls to descriptions.
"""

import builtins
import functools
import os
import random
import sys
import traceback
from collections.abc import Callable
from typing import Any

from ._codec import EncodeError, decode, encode
from ._rebuild import Builder

CODE_FILE = "shardy/code"
MAX_TEXT = 16 << 10


def main() -> None:
    with open(os.path.join(os.path.dirname(os.path.dirname(__file__)), CODE_FILE), "rb") as file:
        sources, large_steps, generators, seed = decode(file.read())
    groups = decode(sys.stdin.buffer.read())
    output, sys.stdout = sys.stdout, sys.stderr
    builder = Builder(sources, large_steps)
    reseed = functools.partial(_seed, seed, "numpy.random" in generators) if generators else None
    values: list[Any] = []
    errors: dict[int, Any] = {}
    for steps, function, ordinals, arguments in groups:
        try:
            builder.build(steps)
            target = decode(function, builder.resolve)
        except BaseException as error:
            errors.update(dict.fromkeys(range(len(values), len(values) + len(arguments)), _describe(error)))
            values += [0] * len(arguments)
        else:
            _run(builder, target, reseed, zip(ordinals, arguments, strict=True), values, errors)
    data = encode((values, errors))
    output.flush()
    output.buffer.write(data)
    output.buffer.write(len(data).to_bytes(4, "little"))
    output.buffer.flush()


def _run(builder: Builder, function: Callable[..., Any], reseed: Callable[[int], None] | None, calls: Any, values: list[Any], errors: dict[int, Any]) -> None:
    for ordinal, argument in calls:
        try:
            if reseed:
                reseed(ordinal)
            if type(argument) is bytes:
                args, kwargs = decode(argument, builder.resolve)
                value = function(*args, **kwargs)
            else:
                value = function(argument)
            if type(value) is not float and (type(value) is not int or value.bit_length() > 63):
                value = _encode_result(value, builder)
        except BaseException as error:
            errors[len(values)] = _describe(error)
            value = 0
        values.append(value)


def _seed(seed: int, numpy: bool, ordinal: int) -> None:
    random.seed(seed << 128 | ordinal)
    if numpy and (generator := sys.modules.get("numpy.random")):
        generator.seed([random.getrandbits(32) for _ in range(4)])


def _encode_result(value: object, builder: Builder) -> bytes:
    try:
        return encode(value, builder.describe)
    except EncodeError as error:
        raise TypeError(f"the function's result cannot be sent: {error}") from None


def _describe(error: BaseException) -> tuple[str, list[str], str, bytes, str]:
    """Return the exception's type, its built-in base classes, its message, its encoded arguments and its traceback."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    text = "".join(traceback.format_exception(type(error), error, frames))
    traceback.clear_frames(error.__traceback__)
    if len(text) > MAX_TEXT:
        text = text[: MAX_TEXT // 2] + "\n...\n" + text[-MAX_TEXT // 2 :]
    try:
        message = str(error)[:MAX_TEXT]
    except Exception:
        message = "<str() failed>"
    try:
        args = encode(error.args)
    except EncodeError:
        args = b""
    bases = [kind.__name__ for kind in type(error).__mro__ if getattr(builtins, kind.__name__, None) is kind]
    return type(error).__qualname__, bases, message, args if 0 < len(args) <= MAX_TEXT else encode((message,)), text
