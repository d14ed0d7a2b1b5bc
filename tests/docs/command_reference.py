"""Turns the binary's --help texts into the generated part of docs/reference/cli.md."""

import os
import re
import textwrap
from collections import Counter
from dataclasses import dataclass, field

from tests.docs.product import ROOT

PAGE_WIDTH = 120
PAGE_POINTER = r"docs/[\w/-]+\.md"
OPTION = r"(?<![\w-])--[a-z][a-z.-]*[a-z]"
OPTION_NAMES = re.compile(r"(-\w, )?--?[\w-]+( \S+)?")


@dataclass
class Help:
    usage: str = ""
    paragraphs: list[str] = field(default_factory=list)
    options: dict[str, str] = field(default_factory=dict)  # "-y, --yes" -> its meaning
    examples: str = ""
    exit_codes: str = ""


def one_line(text):
    return " ".join(text.split())


def parse_options(block):
    options = {}
    for entry in re.split(r"\n(?=  \S)", block):
        names, meaning = re.split(r"\s{2,}", entry.strip(), maxsplit=1)
        if not OPTION_NAMES.fullmatch(names):
            raise ValueError(f"cannot read this option of a --help text: {entry}")
        options[names] = one_line(meaning)
    return options


def parse(text):
    parsed = Help()
    for part in text.strip().replace("Examples:\n\n", "Examples:\n").split("\n\n"):
        if part.startswith("Usage: "):
            parsed.usage = part.removeprefix("Usage: ")
        elif part.startswith("Examples:\n"):
            parsed.examples = textwrap.dedent(part.removeprefix("Examples:\n"))
        elif part.startswith("Exit codes: "):
            parsed.exit_codes = one_line(part)
        elif part.startswith("  -"):
            parsed.options |= parse_options(part)
        else:
            parsed.paragraphs.append(one_line(part))
    return parsed


def page_link(pointer):
    name = os.path.basename(pointer)
    (page,) = (path for path in ROOT.glob(f"docs/*/{name}") if path.parent.name != "internals")
    return f"[{name}]({os.path.relpath(page, ROOT / 'docs/reference')})"


def markdown(text):
    """Links the pages, marks the options as code, and escapes what Markdown would interpret."""
    result = ""
    for part in re.split(rf"(`[^`]+`|{PAGE_POINTER}|{OPTION})", text):
        if part.startswith("`"):
            result += part
        elif re.fullmatch(PAGE_POINTER, part):
            result += page_link(part)
        elif re.fullmatch(OPTION, part):
            result += f"`{part}`"
        else:
            result += re.sub(r"([\\*<~])", r"\\\1", part)
    return result


def paragraph(text):
    return textwrap.fill(markdown(text), PAGE_WIDTH, break_long_words=False, break_on_hyphens=False)


def table(titles, rows):
    lines = [titles, ["---"] * len(titles), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def option_table(options):
    return table(["Option", "Meaning"], [[f"`{names}`", markdown(meaning)] for names, meaning in options.items()])


def has_all(parsed, options):
    return options.items() <= parsed.options.items()


def details(parsed, common, known_exit_codes):
    """Yields the blocks that describe a command without subcommands, or one subcommand."""
    yield f"`{parsed.usage}`"
    yield from map(paragraph, parsed.paragraphs)
    omitted = common if has_all(parsed, common) else {}
    if own := {names: meaning for names, meaning in parsed.options.items() if names not in omitted}:
        yield option_table(own)
    if parsed.examples:
        yield f"```sh\n{parsed.examples}\n```"
    if parsed.exit_codes != known_exit_codes:
        yield paragraph(parsed.exit_codes)


def section(command, helps, common, usual_exit_codes):
    yield f"## fluxmq {command}"
    overview = helps[command]
    subcommands = {name: parsed for name, parsed in helps.items() if name != command}
    if not subcommands:
        yield from details(overview, common, usual_exit_codes)
    elif overview.exit_codes != usual_exit_codes:
        yield paragraph(overview.exit_codes)
    for name, parsed in subcommands.items():
        yield f"### fluxmq {name}"
        yield from details(parsed, common, overview.exit_codes)


def index_row(command, summary, helps, common):
    subcommands = [f"[{name.split()[1]}](#fluxmq-{name.replace(' ', '-')})" for name in helps if name != command]
    connects = {has_all(parsed, common) for parsed in helps.values()}
    if len(connects) > 1:
        raise ValueError(f"only some subcommands of {command} have the common options")
    link = f"[{command}](#fluxmq-{command})"
    return [link, markdown(summary), ", ".join(subcommands), "yes" if all(connects) else "no"]


def command_reference(product):
    commands = {command: {name: parse(text) for name, text in helps.items()}
                for command, helps in product.helps.items()}
    common = commands["topic"]["topic"].options  # the overview of a command lists only the common options
    exit_codes = Counter(helps[command].exit_codes for command, helps in commands.items())
    usual_exit_codes = exit_codes.most_common(1)[0][0]
    rows = [index_row(command, product.summaries[command], helps, common) for command, helps in commands.items()]
    blocks = ["## Commands", table(["Command", "Purpose", "Subcommands", "Has the common options"], rows),
              "## Common options", option_table(common)]
    for command, helps in commands.items():
        blocks += section(command, helps, common, usual_exit_codes)
    return "\n\n".join(blocks).split("\n")
