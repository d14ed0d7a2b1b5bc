"""Tests the check of tags on a small made-up repository. tests/tidy.py runs it on the real one."""

from tests.tags import GLOSSARY, findings

TABLE = """# Glossary

## Tags

| Prefix | Subject | Defined in | Repeated in |
| --- | --- | --- | --- |
| R | Leaders | [`leaders.md`](leaders.md) | `leader.h` |
| K | The cleaner | `cleaner/` | |
| M | Mutants | `mutant.h`, `mutants.py` | |
"""
FILES = {
    GLOSSARY: TABLE,
    "leaders.md": "- **R1** One leader.\n\n### R2. No step back\n\n| R2a | Nor on a follower. |\n",
    "leader.h": "/* Rules\n *  R1  One leader, so that\n *      R2 holds (K1, M112).\n */\n",
    "cleaner/round.h": "/*\n * K1 A round keeps the last value.\n */\n",
    "mutant.h": '    X(112, "n=1", "a bug")\n',
    "mutants.py": '    112: ("a bug", "log", "a_test"),\n',
}


def findings_after(file: str, text: str) -> list[str]:
    return findings({**FILES, file: FILES.get(file, "") + text})


def test_each_fault_is_reported_once() -> None:
    assert findings(FILES) == []
    for file, text, words in [
        (GLOSSARY, "| K | Keys | `cleaner/` | |\n", "the prefix K is listed twice"),
        (GLOSSARY, "| Z | Gone | `gone.h` | |\n", "gone.h states no rule of the series Z"),
        ("leaders.md", "- **R2** Another.\n", "leaders.md:6: R2 is already defined at leaders.md:3"),
        ("cleaner/swap.h", "/*\n *  K1  Another.\n */", "swap.h:2: K1 is already defined at cleaner/round.h:2"),
        ("mutant.h", '    X(112, "n=3", "another")\n', "mutant.h:2: M112 is already defined"),
        ("reader.h", "/*\n *  R1  One reader.\n */", "reader.h:2: R1 is defined outside"),
        ("load.py", '"""Rules:\n\nK1  no key is lost\n"""', "load.py:3: K1 is defined outside"),
        ("leader.h", "/*\n *  R3  Only here.\n */", "leader.h:6: R3 is not defined in leaders.md"),
        ("leader.c", "int x; /* R2b */", "leader.c:1: R2b is not defined"),
        ("load.py", "x = 1  # M113", "load.py:1: M113 is not defined"),
        ("tests/sim/check.c", 'sim_checked(s, "K2");', "check.c:1: K2 is not defined"),
        ("page.md", "It holds (ZZ1).", "page.md:1: ZZ1 has a prefix that"),
    ]:
        found = findings_after(file, text)
        assert len(found) == 1 and words in found[0], (words, found)


def test_other_names_are_no_tags() -> None:
    assert findings_after("page.md", "SHA256, UTF8, X509, ES256, LZ4, C0, -O2, 4.4-IV2, %C3 and `P99`.") == []
    assert findings_after("version.c", 'enum { V1, V2 }; char *hex = "E2", *path = "/* Q1 */";') == []
    assert findings_after("names.py", 'T1 = "# T2"') == []
