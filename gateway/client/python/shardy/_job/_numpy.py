"""Runs in the job, and recognises the results of NumPy that would differ between two CPUs by more than rounding."""

import sys
import types
from typing import Any

SORT_EVENTS = frozenset({"numpy.argsort", "numpy.argpartition"})  # The runtime's NumPy raises these audit events.
DECOMPOSITIONS = ("eig", "eigh", "svd")  # in numpy.linalg
EQUAL_WITHIN = 1e-10  # relative to the largest eigenvalue


def is_arbitrary_order(caller: types.FrameType, event: str, args: tuple[Any, ...]) -> bool:
    """The sorts inside NumPy do not depend on the order of ties, and _pandas watches those of pandas."""
    is_internal = str(caller.f_globals.get("__name__")).partition(".")[0] in ("numpy", "pandas")
    return not is_internal and (event == "numpy.argpartition" or has_ties(*args))


def has_arbitrary_vectors(decomposition: str, result: Any) -> bool:
    """Rounding decides the signs in eig, and the basis for a repeated eigenvalue unless the matrix is diagonal."""
    if not isinstance(result, tuple):  # It has only singular values.
        return False
    numpy = sys.modules["numpy"]
    values, vectors = (result[1], result[0]) if decomposition == "svd" else result
    if values.shape[-1] < 3 or numpy.count_nonzero(vectors) == values.size:
        return False
    if decomposition == "eig":
        return True
    tolerance = EQUAL_WITHIN * abs(values).max(axis=-1, keepdims=True)
    return bool((abs(numpy.diff(values)) <= tolerance).any())


def has_ties(array: Any, order: Any, axis: int) -> bool:
    """Report whether a sort has found equal numbers of a type that NumPy sorts with the CPU's vector instructions."""
    if array.dtype.kind not in "iuf" or array.dtype.itemsize < 4 or array.size < 2:
        return False
    numpy = sys.modules["numpy"]
    array = numpy.asarray(array)
    order = numpy.asarray(order)
    if array.ndim == 1 or axis < -array.ndim:  # The latter stands for None.
        keys = array.ravel()[order.ravel()]
    else:
        keys = numpy.take_along_axis(array, order, axis).swapaxes(0, axis)
    return bool((keys[1:] == keys[:-1]).any())
