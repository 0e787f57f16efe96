"""Renders chat templates with Jinja2, configured as Hugging Face's transformers does, but without strftime_now.

The input is a JSON list of objects with Source, Messages and Variables. The output has for each its prompt, or null if
the template fails.
"""

import functools
import json
import sys
from typing import Any, NoReturn

import jinja2
import jinja2.sandbox


def raise_exception(message: str) -> NoReturn:
    raise jinja2.TemplateError(message)


def to_json(
    value: Any,
    ensure_ascii: bool = False,
    indent: int | None = None,
    separators: tuple[str, str] | None = None,
    sort_keys: bool = False,
) -> str:
    return json.dumps(value, ensure_ascii=ensure_ascii, indent=indent, separators=separators, sort_keys=sort_keys)


environment = jinja2.sandbox.ImmutableSandboxedEnvironment(
    trim_blocks=True, lstrip_blocks=True, extensions=["jinja2.ext.loopcontrols"]
)
environment.filters["tojson"] = to_json
environment.globals["raise_exception"] = raise_exception
compile_template = functools.cache(environment.from_string)


def render(case: dict[str, Any]) -> Any:
    variables = {"bos_token": "<s>", "eos_token": "</s>", "tools": None, "documents": None} | (case["Variables"] or {})
    messages = [{"role": m["Role"], "content": m["Content"]} for m in case["Messages"]]
    try:
        return compile_template(case["Source"]).render(messages=messages, add_generation_prompt=True, **variables)
    except (jinja2.TemplateError, TypeError):
        return None


json.dump([render(case) for case in json.load(sys.stdin.buffer)], sys.stdout)
