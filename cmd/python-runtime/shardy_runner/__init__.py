"""The part of the Python runtime that runs inside a job. The C driver calls the functions of the module task."""
