"""usage: ./dev operator COMMAND

  build           build the operator without optimization, and print its path
  generate        rewrite the deep copies, the CustomResourceDefinitions and the reference of fields
  go ARGUMENT...  run Go in broker/operator with the flags of the tests, as in `./dev operator go test ./plan`"""

import os
import sys

from tests.go.generate import generate
from tests.support.harness import go

match sys.argv[1:]:
    case ["build"]:
        print(go.build_operator())
    case ["generate"]:
        generate()
    case ["go", *arguments]:
        os.execvp("env", go.command("go", *arguments))
    case ["-h" | "--help"]:
        print(__doc__)
    case _:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
