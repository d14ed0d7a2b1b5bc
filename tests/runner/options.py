"""The options of a test: its sizes, seeds and planted faults.

A test module declares them in a dictionary named OPTIONS. A test receives them through the fixture `options`. A mark or
a parameter overrides a default, and the command line overrides both.
"""

import argparse

import pytest


class Option:
    """The option has the type of its default, and False makes it a flag. Other keywords go to add_argument()."""

    def __init__(self, default, description="", **keywords):
        self.default = default
        self.keywords = {"help": description, **keywords}
        if default is False:
            self.keywords.setdefault("action", "store_true")
        elif type(default) in (int, float):
            self.keywords["help"] += "" if "default" in description else f" (default: {default})"
            self.keywords.setdefault("type", type(default))


KAFKA_BROKER = Option(None, "test Apache Kafka instead, from the jars in this folder", metavar="LIBDIR")


def sizes(**values):
    """Runs a test once for each dictionary of options. The size `long` is marked as slow."""
    return pytest.mark.parametrize("options", indirect=True, argvalues=[
        pytest.param(value, id=name, marks=[pytest.mark.slow] if name == "long" else [])
        for name, value in values.items()])


def declared(module):
    return getattr(module, "OPTIONS", {})


def flag(name):
    return "--" + name.replace("_", "-")


def parser_of(module):
    """The parser's result holds only the options that were given."""
    parser = argparse.ArgumentParser("./dev test", argparse.SUPPRESS, module.__doc__, add_help=False,
                                     allow_abbrev=False, argument_default=argparse.SUPPRESS,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, option in declared(module).items():
        parser.add_argument(flag(name), **option.keywords)
    return parser


def given_options(modules, words):
    """Returns the options that `words` give to each module. A word that no module takes is an error."""
    given, unknown = {}, words
    for module in modules:
        values, rest = parser_of(module).parse_known_args(words)
        given[module] = vars(values)
        unknown = [word for word in unknown if word in rest]
    if unknown:
        raise pytest.UsageError(f"no selected test takes {unknown[0]}. Tests are selected by name, and "
                                "`./dev test NAME --help` lists their options.")
    return given
