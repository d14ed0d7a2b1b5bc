"""Builds a program of one Python, Java or Go file with the clients of the matrix."""

import re

from tests.support.harness import toolchains
from tests.support.harness.provision import ROOT


def example(language):
    """The guide's code in that language."""
    (code,) = re.findall(rf"(?s)```{language}\n(.*?)```", (ROOT / "docs/deploy/testing-applications.md").read_text())
    return code


def command_of(source):
    cache = toolchains.Cache()
    if source.suffix == ".py":
        return [f"{toolchains.python_packages(cache)}/bin/python", str(source)]
    if source.suffix == ".go":
        return [toolchains.go_program(cache, str(source))]
    jars = toolchains.java_jars(cache, "4.4.0")
    classes = cache.directory(f"java-{source.stem}", [source], lambda directory: toolchains.run(
        ["javac", "-cp", f"{jars}/*", "-d", directory, str(source)]), jars)
    return ["java", "-Xmx256m", *toolchains.SHORT_LIVED_JVM, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp", f"{classes}:{jars}/*", source.stem]
