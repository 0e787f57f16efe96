"""Makes text from other parties safe to print."""


def escape(text: str, keep: str = "") -> str:
    """Replace each character that is neither printable nor in keep with its escape sequence."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() or c in keep else c.encode("unicode_escape").decode() for c in text)


def escape_lines(text: str) -> str:
    """Escape text, but keep its line feeds and tabs."""
    return escape(text, "\n\t")


def listing(names: list[str], limit: int = 30) -> str:
    rest = f", and {len(names) - limit:,} more (see Executor.preview)" if len(names) > limit else ""
    return ", ".join(names[:limit]) + rest
