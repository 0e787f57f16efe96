"""Takes the place of shardy/__init__.py in a job, so that modules that import shardy can be imported there."""

from typing import Any


def __getattr__(name: str) -> Any:
    if name.startswith("_"):
        raise AttributeError(name)

    def refuse(*_: object, **__: object) -> None:
        raise RuntimeError(f'shardy.{name} cannot be used inside a job: call it only under `if __name__ == "__main__":` or in a function')

    # A class can appear in annotations, and an exception class in except clauses too.
    return type(name, (Exception,), {"__new__": refuse, "__class_getitem__": classmethod(lambda cls, _: cls)})
