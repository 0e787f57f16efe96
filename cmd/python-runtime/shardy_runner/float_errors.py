"""Warns a program that asks NumPy to act on floating-point errors, which WebAssembly does not report."""

import functools
import sys
import warnings
from typing import Any

_MESSAGE = (
    "np.errstate and np.seterr do not detect errors of floating-point arithmetic in a job; "
    "check the result with np.isfinite"
)
_ERRORS = ("all", "divide", "over", "under", "invalid")
_ACTIONS = ("raise", "call", "log", "print")
_LIBRARIES = ("numpy", "pandas")  # They rely only on the errors that NumPy detects itself.


def install() -> None:
    """Wrap the function through which errstate and seterr make their settings."""
    variables = vars(sys.modules["numpy._core._ufunc_config"])
    make_settings = variables["_make_extobj"]

    @functools.wraps(make_settings)
    def make_checked_settings(**options: Any) -> Any:
        caller = str(sys._getframemodulename(2)).partition(".")[0]
        if caller not in _LIBRARIES and any(options.get(error) in _ACTIONS for error in _ERRORS):
            warnings.warn(_MESSAGE, RuntimeWarning, stacklevel=3)
        return make_settings(**options)

    variables["_make_extobj"] = make_checked_settings
