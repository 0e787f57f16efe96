"""The implementation of hashlib.pbkdf2_hmac in a job. CPython's needs OpenSSL."""

import hashlib
import operator


def pbkdf2_hmac(hash_name: str, password: bytes, salt: bytes, iterations: int, dklen: int | None = None) -> bytes:
    """Derive a key as RFC 8018 specifies, with HMAC as the pseudorandom function."""
    name = hash_name.lower().replace("sha3-", "sha3_").replace("-", "")  # OpenSSL also accepts names such as SHA-256.
    inner = hashlib.new(name)
    outer = hashlib.new(name)
    password = bytes(memoryview(password))
    salt = bytes(memoryview(salt))
    length = outer.digest_size if dklen is None else operator.index(dklen)
    if operator.index(iterations) < 1:
        raise ValueError("iteration value must be greater than 0.")
    if length < 1:
        raise ValueError("key length must be greater than 0.")

    # Every HMAC has the same key, so the padded keys are hashed only once.
    if len(password) > inner.block_size:
        password = hashlib.new(name, password).digest()
    password = password.ljust(inner.block_size, b"\0")
    inner.update(bytes(byte ^ 0x36 for byte in password))
    outer.update(bytes(byte ^ 0x5C for byte in password))

    key = bytearray()
    while len(key) < length:
        message = salt + (len(key) // outer.digest_size + 1).to_bytes(4, "big")
        block = 0
        for _ in range(iterations):
            first = inner.copy()
            first.update(message)
            second = outer.copy()
            second.update(first.digest())
            message = second.digest()
            block ^= int.from_bytes(message, "big")
        key += block.to_bytes(outer.digest_size, "big")
    return bytes(key[:length])
