"""Builds a program of one Python, Java or Go file with the libraries that it imports."""

import re

from tests.cluster.streams.application import jars_of as streams_jars
from tests.support.harness import toolchains
from tests.support.harness.provision import ROOT


def example(language):
    """The guide's code in that language."""
    (code,) = re.findall(rf"(?s)```{language}\n(.*?)```", (ROOT / "docs/deploy/testing-applications.md").read_text())
    return code


def jars_of(cache, source):
    if "import org.springframework" in source.read_text():
        return toolchains.maven_jars(cache, "spring-kafka", str(source.with_name("pom.xml")))
    if "import org.apache.kafka.streams" in source.read_text():
        return streams_jars("4.4.0")
    return toolchains.java_jars(cache, "4.4.0")


def command_of(source):
    cache = toolchains.Cache()
    if source.suffix == ".py" and "import psycopg" in source.read_text():
        return [f"{toolchains.python_packages(cache, source.with_name('requirements.txt'))}/bin/python", str(source)]
    if source.suffix == ".py":
        return [f"{toolchains.python_packages(cache)}/bin/python", str(source)]
    if source.suffix == ".go":
        return [toolchains.go_program(cache, str(source))]
    jars = jars_of(cache, source)
    classes = cache.directory(f"java-{source.stem}", [source], lambda directory: toolchains.run(
        ["javac", "-cp", f"{jars}/*", "-d", directory, str(source)]), jars)
    return ["java", "-Xmx256m", *toolchains.SHORT_LIVED_JVM, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp", f"{classes}:{jars}/*", source.stem]
