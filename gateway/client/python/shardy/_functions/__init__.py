"""Turns a function, its state and its arguments into the data that jobs receive.

_calls is the entry point. _capture describes a function as the steps that _job._rebuild runs, with the help of _classes,
_objects and _module_state. _repeats moves the repeated pieces of arguments into shared data.

Workers can read all that is sent, so the other modules keep credentials back: _withholding in values, and _literals in
source code. _flow and _holders decide whether the code visibly uses one.

- A call has the values of the time of its submission. Later changes in the program do not affect it.
- A function travels as its name or its source, and never as bytecode, so a job may have another version of Python.
- _disclosure is the last step before the upload, and sees the final bytes. Executor.preview takes the same path.
"""
