"""Checks that the generated tables are current, and that everything that a Markdown file names exists.

It checks links and their anchors. In code spans and code blocks, it checks paths, source files, Python modules, config
keys, metrics, subcommands with their options, and ./dev commands. In all other files, it checks pointers to docs/.
A name that belongs to another program goes into tests/docs/foreign_names.txt.

The users' pages are those in docs/ outside internals/. The packages install them without the source tree, so they must
link only to each other. docs/README.md must link to each of them.
"""

import fnmatch
import os
import re
import subprocess

import pytest

from tests.docs import limits
from tests.docs.code_tables import FIELD_SOURCES, CodeTable, UnexplainedError, unknown_fields
from tests.docs.generate import current_pages
from tests.docs.product import ROOT, ask
from tests.support.harness import checks

SOURCE_FILE = re.compile(r"[\w./*-]*[\w*]\.(c|h|cc|py|md|proto|sh|java|go|js|cmake|txt)")
CONFIG_KEY = re.compile(r"[a-z]{2,}(\.([a-z][a-z0-9]+|\*))+")
METRIC = re.compile(r"(fluxmq|kafka)_[a-z0-9_*]+")
OPERATOR_METRICS = {name for file in (ROOT / "broker/operator").rglob("*.go")
                    for name in re.findall(r'Name: +"(fluxmq_operator_\w+)"', file.read_text())}
CODE_SPAN = re.compile(r"`([^`]+)`")
INDEX = "docs/README.md"
# The words that are not generated, on all users' pages together, so that moving text does not count as cutting it.
WORD_BUDGET = 81000
GUIDES_WORD_BUDGET = 40000  # the part outside reference/ and releases/

# Each line has one fault, which the check must report with these words.
PLANTED = {
    "[a](no-such-page.md)": "link",
    "[a](README.md#no-such-heading)": "anchor",
    "`broker/no_such_folder/`": "path",
    "`no_such_file.c`": "file",
    "`python3 -m tests.no_such_module`": "module",
    "`log.retention.weeks=1`": "config key",
    "```\nlog.retention.weeks=1\n```": "config key",
    "`fluxmq_no_such_total`": "metric",
    "`fluxmq defragment`": "subcommand",
    "`fluxmq status --no-such-option`": "option",
    "`./dev no-such-command`": "./dev command",
}


def tracked_files():
    """Without a repository, as in an unpacked archive, every file outside build/ counts."""
    if (ROOT / ".git").exists():
        names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    else:
        names = [str(path.relative_to(ROOT)) for top in ROOT.iterdir() if top.name != "build"
                 for path in (top, *top.rglob("*"))]
    return [name for name in names if (ROOT / name).is_file()]


def split_page(text):
    """Returns the prose and the lines of the code blocks, which are fenced or indented after a blank line."""
    prose, code = [], []
    fenced = indented = False
    previous = ""
    for line in text.replace("\\\n", " ").split("\n"):
        if line.lstrip().startswith("```"):
            fenced = not fenced
        else:
            indented = line.startswith("    ") and (indented or not previous.strip())
            (code if fenced or indented else prose).append(line)
        previous = line
    return "\n".join(prose), code


def anchors(page):
    """The anchors that GitHub gives to the headings."""
    found = set()
    for title in re.findall(r"(?m)^#+ +(.*)$", split_page(page.read_text())[0]):
        anchor = plain = re.sub(r"[^\w\- ]", "", title.strip().lower()).replace(" ", "-")
        repeats = 0
        while anchor in found:
            repeats += 1
            anchor = f"{plain}-{repeats}"
        found.add(anchor)
    return found


def link_targets(prose):
    return re.findall(r"\]\(([^)\s]+)\)", CODE_SPAN.sub("code", prose))


def linked_file(page, target):
    """The path from the repository's root, or None for a URL."""
    if re.match(r"[a-z]+:", target):
        return None
    path = target.partition("#")[0]
    return os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page


def linked_files(page, text):
    return {linked_file(page, target) for target in link_targets(split_page(text)[0])} - {None}


def is_for_users(name):
    return name.startswith("docs/") and not (name + "/").startswith("docs/internals/")


def manual_faults(pages):
    """`pages` has the text of each Markdown file by its path."""
    indexed = linked_files(INDEX, pages.get(INDEX, "")) | {INDEX}
    for page in filter(is_for_users, sorted(pages)):
        for name in sorted(linked_files(page, pages[page])):
            if not is_for_users(name):
                yield f"{page} links to {name}, which is not a users' page"
        if page not in indexed:
            yield f"{INDEX} does not link to {page}"


def written_words(text):
    """A page that is generated as a whole says so in a comment."""
    if "<!-- Generated " in text:
        return 0
    return len(re.sub(r"(?s)<!-- begin generated.*?<!-- end generated.*?-->", "", text).split())


def alternatives(word):
    """Expands a shell's braces: a.{c,h} gives a.c and a.h."""
    group = re.search(r"\{([^{}]*,[^{}]*)\}", word)
    if not group:
        return [word]
    return [w for part in group[1].split(",") for w in alternatives(word[:group.start()] + part + word[group.end():])]


def dev_commands():
    """A line of the help begins with two spaces and `name` or `name | name`."""
    text = subprocess.check_output([ROOT / "dev", "help", "all"], cwd=ROOT, text=True)
    lines = re.findall(r"(?m)^  ([a-z][\w-]*(?: \| [a-z][\w-]*)*)", text)
    return {name for line in lines for name in line.split(" | ")}


class Checker:
    def __init__(self, product, files):
        self.product = product
        self.paths = set(files) | {name[:at] for name in files for at, c in enumerate(name) if c == "/"}
        self.folders = {name.split("/")[0] for name in files if "/" in name}
        self.endings = {"/".join(name.split("/")[at:]) for name in self.paths for at in range(name.count("/") + 1)}
        # The unit test of the configuration holds these pages to the tables in the code.
        keys = re.findall(r"(?m)^\| `([^`]+)` \|", (ROOT / "docs/reference/configuration.md").read_text())
        keys += re.findall(r"(?m)^- `([^`]+)`$", (ROOT / "docs/reference/ignored-keys.md").read_text())
        self.keys = set(keys) | product.features
        self.foreign = re.sub(r"#.*", "", (ROOT / "tests/docs/foreign_names.txt").read_text()).split()
        self.dev_commands = dev_commands()

    def faults(self, page, text):
        prose, code = split_page(text)
        spans = [" ".join(span.split()) for span in CODE_SPAN.findall(prose)]
        for target in link_targets(prose):
            yield from self.link_faults(page, target)
        for line in spans + code:
            yield from self.command_faults(line.split(" # ")[0])
            for word in re.findall(r"[\w./*\[\]{},=$<>@:~-]+", line):
                yield from self.word_faults(word, is_span=line in spans)

    def link_faults(self, page, target):
        name, anchor = linked_file(page, target), target.partition("#")[2]
        if name is None:
            return
        if name not in self.paths:
            yield "link", target
        elif anchor and name.endswith(".md") and anchor not in anchors(ROOT / name):
            yield "anchor", target

    def command_faults(self, line):
        for module in re.findall(r"python3 -m ((?:tests|bench|jepsen)[\w.]+)", line):
            if module.replace(".", "/") + ".py" not in self.paths:
                yield "module", module
        for command in re.findall(r"\./dev ([a-z][\w-]*)", line):
            if command not in self.dev_commands:
                yield "./dev command", command
        for command, rest in re.findall(r"(?:^\s*|[(/])fluxmq ([a-z][a-z-]*)\b([^|;)]*)", line):
            if command not in self.product.commands and command != "help":
                yield "subcommand", command
                continue
            known = re.findall(r"-[\w-]+", self.product.commands.get(command, "")) + ["--help"]
            for option in re.findall(r"(?<=\s)--?[a-zA-Z][\w-]*", rest):
                if option not in known:
                    yield "option", f"fluxmq {command} {option}"

    def word_faults(self, word, is_span):
        """In a code block, a dotted word is a config key only if it is assigned to."""
        left, assigned, _ = word.partition("=")
        left = re.sub(r"\{\w*$|:\d*$", "", left.removeprefix("./")).rstrip(".,:")
        for name in alternatives(left):
            if any(fnmatch.fnmatchcase(name, pattern) for pattern in self.foreign) or re.search(r"[$<>@:~]", name):
                continue
            if "/" in name and name.split("/")[0] in self.folders:
                if not self.is_among(name.rstrip("/"), self.paths) and not self.is_among(name + ".[ch]", self.paths):
                    yield "path", name
            elif SOURCE_FILE.fullmatch(name) and not name.startswith(("/", "build/", ".")):
                if not self.is_among(name, self.endings):
                    yield "file", name
            elif METRIC.fullmatch(name):
                kind, _ = self.product.metrics.get(name.removesuffix("_bucket"), (None, None))
                if kind != "histogram" and not self.is_among(name, self.product.metrics.keys() | OPERATOR_METRICS):
                    yield "metric", name
            elif CONFIG_KEY.fullmatch(name) and (is_span or assigned) and not self.is_known_dotted(name):
                yield "config key", name

    def is_known_dotted(self, name):
        module = name.replace(".", "/")
        is_module = module in self.paths or module + ".py" in self.paths
        return is_module or name in self.endings or self.is_among(name, self.keys)

    @staticmethod
    def is_among(pattern, names):
        return pattern in names or bool(fnmatch.filter(names, pattern))


def test_tables_are_current_and_names_exist(fluxmq):
    product = ask(fluxmq)
    files = tracked_files()
    checker = Checker(product, files)
    for text, kind in PLANTED.items():
        found = [kind for kind, _ in checker.faults("README.md", text)]
        checks.check(found == [kind], f"a planted {kind} that does not exist is reported", found)
    for page, text in current_pages(product):
        checks.check((ROOT / page).read_text() == text, f"the generated table of {page} is current", "run ./dev docs")
    pointers = []
    for name in files:
        text = (ROOT / name).read_text(errors="replace")
        pages = set(re.findall(r"(?<![\w/])docs/[\w/-]+\.md", text))
        pointers += [f"{name}: {page}" for page in sorted(pages - checker.paths)]
        if name.endswith(".md"):
            faults = sorted(set(checker.faults(name, text)))
            checks.check(not faults, f"everything that {name} names exists",
                         "".join(f"\n    no such {kind}: {what}" for kind, what in faults))
    checks.check(not pointers, "every pointer to a page exists", "".join(f"\n    {line}" for line in pointers))


def test_the_users_pages_stand_alone():
    files = tracked_files()
    planted = {INDEX: "[a](start.md#client) [b](internals/storage.md) [c](https://example.org/)",
               "docs/start.md": "[a](../README.md) [b](#client) [c](operate/console.png)",
               "docs/deploy/install.md": "",
               "docs/internals/storage.md": "[a](../../README.md)"}
    found = list(manual_faults(planted))
    checks.check(len(found) == 3, "two planted links out of the manual and an unlisted page are reported", found)
    found = list(manual_faults({name: (ROOT / name).read_text() for name in files if name.endswith(".md")}))
    checks.check(not found, f"the users' pages link only to each other, and {INDEX} links to each",
                 "".join(f"\n    {line}" for line in found))


def test_the_users_pages_keep_their_word_budget():
    words = {name: written_words((ROOT / name).read_text())
             for name in tracked_files() if is_for_users(name) and name.endswith(".md")}
    guides = [count for name, count in words.items() if not name.startswith(("docs/reference/", "docs/releases/"))]
    assert sum(words.values()) <= WORD_BUDGET, "delete what repeats a message, --help or another page"
    assert sum(guides) <= GUIDES_WORD_BUDGET


def test_a_table_follows_the_code_and_keeps_its_explanations():
    facts = {"a": ("0",), "b": ("1",), "c": ("0",)}
    table = CodeTable("page", "kinds", ("Kind", "Code", "Text"), lambda: facts)
    old = "| Kind | Code | Text |\n| --- | --- | --- |\n| a, b, c | 0 | Wait. |\n| gone | 1 | Stop. |"
    assert table.rows(old)[2:] == ["| a, c | 0 | Wait. |", "| b | 1 | Wait. |"]
    facts["new"] = ("1",)
    with pytest.raises(UnexplainedError, match="explains new"):
        table.rows(old)


def test_the_code_has_the_fields_of_the_other_tables():
    for page, header, sources in FIELD_SOURCES:
        text = (ROOT / "docs/reference" / page).read_text().replace(header, f"{header} `planted`")
        assert unknown_fields(text, header, sources) == {"planted"}, page


def test_the_limits_are_those_of_the_code():
    text, expected = (ROOT / limits.PAGE).read_text(), limits.constants()
    assert list(limits.faults(text, expected)) == []
    for true, planted in (("| Voters | 15 |", "| Voters | 16 |"), ("| 1 hour (", "| 2 hours ("),
                          ("| Voters |", "| A new limit | 3 | None |\n| Voters |")):
        assert len(list(limits.faults(text.replace(true, planted), expected))) == 1, planted
