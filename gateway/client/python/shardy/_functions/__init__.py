"""Turns a function, its state and its arguments into the data that jobs receive.

_calls is the entry point. _capture describes a function as the steps that _job._rebuild runs, with the help of _classes,
_objects and _module_state. _repeats moves the repeated pieces of arguments into shared data.

Workers can read all that is sent, so the other modules keep credentials back: _withholding in values, and _literals in
source code. _flow and _holders decide whether the code visibly uses one.

- A call has the values of the time of its submission. Later changes in the program do not affect it.
- A function travels as its name or its source, and never as bytecode, so a job may have another version of Python.
- _disclosure is the last step before the upload, and sees the final bytes. Executor.preview takes the same path.

Values are copied with their shared references and cycles, and __getstate__, __setstate__, __reduce__ and copyreg apply,
also to globals. A value of at least 16 KiB that recurs in arguments, also inside a container, is uploaded once more as
shared data when its repetitions reach 256 KiB. Each new combination of such values doubles that threshold, up to 12
MiB, because it may need another pipeline. Values are compared by content, and each call still encodes and decodes its
own copy.

The variables and class attributes of the user's modules are sent if reachable code uses them. Every method of a class
in use counts, and getattr with a computed name uses all variables of its module. A job computes paths from __file__ and
optional imports itself.

A credential is withheld if no code that the call reaches names it or visibly uses it. The job then gets a placeholder,
also for a literal in a source file or for a data file, and a comment that contains it is removed. It is sent in these
cases:

- The code names it, or it is itself an argument. Names are compared without their owners, so row.password also causes
  CONFIG["password"] to be sent.
- The code uses its container whole, as in f(**CONFIG), or passes that to a library, or a variable has its key.
- It is inside an argument and may be ordinary data, as a hash under customer_key is.
- A reached statement of a module computes with it, or stores it in os.environ. Storing it elsewhere, adding text to it
  and putting it into an f-string do not count.
- It is inside a long text, an array, a docstring or an installed package.

The client decides before the upload, and never sends a value because a worker asks for it. A call that uses a withheld
value fails even if it catches the exception, and so do the later calls of its batch. Copying the value and isinstance
are not uses, and the client restores it in a result. Two uses cannot be detected for certain, and raise a
PlatformWarning: the code may apply type to the placeholder, or a built-in function has rejected an argument without
saying which.
"""
