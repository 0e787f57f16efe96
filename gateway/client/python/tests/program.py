"""Assembles a small WASI program, so that the tests need no compiler.

The program writes its arguments and its environment, each followed by a zero byte, and then its input. The first byte of the input
selects other behaviour: "!" copies the input to standard error and exits with 3, "~" first counts to 50 million, and "@" replaces
the input with the file whose path follows.
"""

IOVEC, COUNT, SIZE, POINTERS, BUFFER, BUFFER_BYTES = 0, 8, 12, 16, 1024, 3 << 20
I32, I64 = b"\x7f", b"\x7e"
IMPORTS = {
    "fd_read": (I32 * 4, I32),
    "fd_write": (I32 * 4, I32),
    "args_sizes_get": (I32 * 2, I32),
    "args_get": (I32 * 2, I32),
    "environ_sizes_get": (I32 * 2, I32),
    "environ_get": (I32 * 2, I32),
    "path_open": (I32 * 5 + I64 * 2 + I32 * 2, I32),
    "proc_exit": (I32, b""),
}
ROOT_DIRECTORY = 3
END, DROP, SUB = b"\x0b", b"\x1a", b"\x6b"


def _number(n: int) -> bytes:
    """Encode n so that it is valid as signed and as unsigned LEB128."""
    return bytes([n]) if n < 0x40 else bytes([n & 0x7F | 0x80]) + _number(n >> 7)


def _sized(data: bytes) -> bytes:
    return _number(len(data)) + data


def _section(kind: int, *entries: bytes) -> bytes:
    return bytes([kind]) + _sized(_number(len(entries)) + b"".join(entries))


def _const(n: int) -> bytes:
    return b"\x41" + _number(n)


def _load(address: int) -> bytes:
    return _const(address) + b"\x28\x02\x00"


def _store(address: int, value: bytes) -> bytes:
    return _const(address) + value + b"\x36\x02\x00"


def _call(name: str, *args: bytes | int) -> bytes:
    operands = b"".join(_const(arg) if isinstance(arg, int) else arg for arg in args)
    return operands + b"\x10" + _number(list(IMPORTS).index(name)) + (DROP if IMPORTS[name][1] else b"")


def _transfer(name: str, descriptor: bytes | int, size: bytes) -> bytes:
    return _store(IOVEC, _const(BUFFER)) + _store(IOVEC + 4, size) + _call(name, descriptor, IOVEC, 1, SIZE)


def _if_input_begins(character: str, body: bytes) -> bytes:
    return _const(BUFFER) + b"\x2d\x00\x00" + _const(ord(character)) + b"\x46\x04\x40" + body + END


def _main() -> bytes:
    code = b""
    for kind in ("args", "environ"):
        code += _call(f"{kind}_sizes_get", COUNT, SIZE) + _call(f"{kind}_get", POINTERS, BUFFER) + _transfer("fd_write", 1, _load(SIZE))
    code += _transfer("fd_read", 0, _const(BUFFER_BYTES))
    code += _if_input_begins("!", _transfer("fd_write", 2, _load(SIZE)) + _call("proc_exit", 3))
    count_down = b"\x03\x40" + _store(COUNT, _load(COUNT) + _const(1) + SUB) + _load(COUNT) + b"\x0d\x00" + END
    code += _if_input_begins("~", _store(COUNT, _const(50_000_000)) + count_down)
    read_right, no_rights = b"\x42\x02", b"\x42\x00"
    opening = _call("path_open", ROOT_DIRECTORY, 0, BUFFER + 1, _load(SIZE) + _const(1) + SUB, 0, read_right, no_rights, 0, COUNT)
    code += _if_input_begins("@", opening + _transfer("fd_read", _load(COUNT), _const(BUFFER_BYTES)))
    copy = _transfer("fd_write", 1, _load(SIZE)) + _transfer("fd_read", 0, _const(BUFFER_BYTES))
    return code + b"\x03\x40" + copy + _load(SIZE) + b"\x0d\x00" + END + END


def echo(padding: int = 0) -> bytes:
    """Return the program, with a custom section of that many bytes."""
    types = [b"\x60" + _sized(parameters) + _sized(results) for parameters, results in (*IMPORTS.values(), (b"", b""))]
    imports = [_sized(b"wasi_snapshot_preview1") + _sized(name.encode()) + b"\x00" + _number(index) for index, name in enumerate(IMPORTS)]
    return b"".join(
        (
            b"\0asm\x01\0\0\0",
            _section(1, *types),
            _section(2, *imports),
            _section(3, _number(len(IMPORTS))),
            _section(5, b"\x00" + _number(64)),
            _section(7, _sized(b"memory") + b"\x02\x00", _sized(b"_start") + b"\x00" + _number(len(IMPORTS))),
            _section(10, _sized(b"\x00" + _main())),
            b"\x00" + _sized(_sized(b"padding") + bytes(padding)),
        )
    )
