"""What a test script checks: one line each, counted, and the sum at the end.

    check(leader > 0, "somebody leads", leader)     # the detail is shown when it fails
    ...
    return checks.finish()                          # the script's exit code
"""

passed = failed = 0


def check(ok, what, detail=""):
    """-> ok"""
    global passed, failed
    passed, failed = passed + bool(ok), failed + (not ok)
    print("%-5s %s%s" % ("ok" if ok else "FAIL", what, "" if ok else ": " + str(detail)), flush=True)
    return ok


def say(text):
    print("      " + text, flush=True)


def finish():
    """-> 0, or 1 when something failed"""
    print("%d passed, %d failed" % (passed, failed))
    return 1 if failed else 0
