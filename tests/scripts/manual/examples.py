"""Runs the `sh run` blocks of the README and then of one page, against the README's three nodes.

A `# ` line is an answer of the command above it. In an empty directory:
CONCLAVE=/path/to/conclave unshare -rnpf --mount-proc python3 SCRIPT PAGE.md
"""

import re
import sys

from pages import REPOSITORY, blocks, is_shown, shell, start_network

MARK = "== mark"
# An HTTP error fails the script, and a command that starts a node returns once the node is ready.
PRELUDE = r"""
set -o pipefail
mkdir bin home && ln -s "$CONCLAVE" bin/conclave
export HOME=$PWD/home PATH=$PWD/bin:$PATH no_proxy='*'
exec >output
trap '[ $? = 0 ] || tail output nodes.log >&2' EXIT
curl() { command curl --silent --show-error --fail-with-body "$@" && echo; }
conclave() {
  [[ $1 = -* ]] || { "$CONCLAVE" "$@"; return; }
  local address=localhost:11000
  if [[ $* =~ -haddr\ ([^ ]+) ]]; then address=${BASH_REMATCH[1]}; fi
  "$CONCLAVE" "$@" 2>>nodes.log &
  until command curl --silent --fail --output /dev/null "$address/readyz"; do kill -0 $!; sleep 0.1; done
}
"""
# An indented line continues the command above it.
ANSWERED = re.compile(r"^([^#\s].*\n(?: .*\n)*)((?:# .*\n)+)", re.MULTILINE)


def main(page: str) -> None:
    start_network()
    nodes = re.findall(r"(?m)^conclave -id node.*\n", (REPOSITORY / "README.md").read_text(encoding="utf-8"))
    assert len(nodes) == 3 and blocks(page, "sh run")
    script = "".join(block for name in ("../README.md", page) for _, block in blocks(name, "sh run"))
    # A node that joins can be ready before it votes.
    start = "".join(nodes) + "until [[ $(conclave status) = *'3 of 3 voters up'* ]]; do sleep 0.1; done\n"
    shell(PRELUDE + start + ANSWERED.sub(rf"echo {MARK}\n\1echo {MARK}\n", script))
    with open("output", encoding="utf-8", errors="replace") as file:
        outputs = file.read().split(MARK)[1::2]
    for (command, answers), output in zip(ANSWERED.findall(script), outputs, strict=True):
        for shown in answers.splitlines():
            is_printed = any(is_shown(line, shown[2:]) for line in output.splitlines())
            assert is_printed, f"{command}prints{output}\nbut {page} shows\n{shown}"


if __name__ == "__main__":
    main(sys.argv[1])
