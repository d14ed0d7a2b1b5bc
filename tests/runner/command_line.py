"""Runs the tests that must pass before a merge, or the named ones.

A NAME is a file without its ending (hostile), a folder (security), both (faults/groups), one test as --list prints it,
or a C test (partition_test, codec_fuzz). With a NAME, --help describes those tests and their options.
"""

import argparse
import itertools
import os

parser = argparse.ArgumentParser("./dev test", "%(prog)s [NAME]... [OPTION]...", __doc__, add_help=False,
                                 allow_abbrev=False, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("-h", "--help", action="store_true", help="show this text")
extent = parser.add_mutually_exclusive_group()
extent.add_argument("--quick", action="store_true", help="run only the unit tests and a few tests of each feature")
extent.add_argument("--rest", action="store_true", help="run the tests that --quick leaves out")
extent.add_argument("--long", action="store_true", help="also run the slow tests, which a release needs")
parser.add_argument("--list", action="store_true", help="list the tests and their marks, and run nothing")
parser.add_argument("--parallel", type=int, metavar="N", default=min(16, 2 * len(os.sched_getaffinity(0))),
                    help="run N tests at a time (default: %(default)s)")
parser.add_argument("--no-build", action="store_true", help="use the builds as they are")
parser.add_argument("--fluxmq", type=os.path.abspath, metavar="BIN", help="test this binary")
parser.add_argument("--old", type=os.path.abspath, metavar="BIN", help="upgrade from this binary")
parser.add_argument("--kafka", type=os.path.abspath, metavar="LIBDIR", help="take Apache Kafka's jars from this folder")


def parse(words):
    """The result also has `names`, and `test_words` with the options of the tests."""
    request, rest = parser.parse_known_args(words)
    if request.parallel < 1:
        parser.error("--parallel must be at least 1")
    for path in filter(None, (request.fluxmq, request.old, request.kafka)):
        if not os.path.exists(path):
            parser.error(f"{path} does not exist")
    request.names = list(itertools.takewhile(lambda word: not word.startswith("-"), rest))
    request.test_words = rest[len(request.names):]
    if request.names and (request.quick or request.rest):
        parser.error("--quick and --rest choose the tests themselves, so they take no NAME")
    return request
