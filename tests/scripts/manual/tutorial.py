"""Types the commands of docs/tutorial.md into three terminals, and compares their output.

In an empty directory: CONCLAVE=/path/to/conclave unshare -rnpf --mount-proc python3 SCRIPT
"""

import os
import pty
import re
import select
import subprocess
import time
from pathlib import Path

from pages import blocks, is_shown, start_network, wait_for

END = "== end\n"
# The demo ignores an Enter that follows a letter sooner than a reader can.
ENTER_DELAY_S = 0.8


class Terminal:
    """A shell whose output is a terminal, because tables have their headings only there."""

    def __init__(self) -> None:
        self.screen, device = pty.openpty()
        self.printed = b""
        here = os.getcwd()
        variables = {"PATH": f"{here}:/usr/bin:/bin", "TMPDIR": here}
        self.shell = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=device, stderr=device, env=variables)

    def enter(self, command: str) -> None:
        assert self.shell.stdin
        self.printed = b""
        self.shell.stdin.write(f"{command}\nprintf '{END}'\n".encode())
        self.shell.stdin.flush()

    def press(self, key: str) -> None:
        before = self.output()
        os.write(self.screen, key.encode())
        wait_for(f"an answer to {key}", lambda: self.output() != before)

    def output(self) -> str:
        while select.select([self.screen], [], [], 0)[0]:
            self.printed += os.read(self.screen, 4096)
        text = self.printed.decode(errors="replace").replace("\r", "")
        # curl prints the names of headers in bold.
        return re.sub(r"\x1b\[[01]m|conclave: this build is not optimised.*\n", "", text)

    def check(self, command: str, shown: str) -> None:
        self.enter(command)
        wait_for(command, lambda: END in self.output())
        output = self.output().removesuffix(END)
        # The demo's own clients write too, so a follower may lag by some entries.
        output = re.sub(r"(follower  ok     )\d+ +", r"\g<1>0    ", output)
        assert is_shown(output, shown), f"`{command}` prints\n{output}\nbut the page shows\n{shown}"

    def wait_until_shown(self, shown: str) -> None:
        try:
            wait_for(shown, lambda: is_shown(self.output(), shown))
        finally:
            print(self.output())


def main() -> None:
    start_network()
    Path("conclave").symlink_to(os.environ["CONCLAVE"])
    demo, client, watch = Terminal(), Terminal(), Terminal()
    session = "".join(block for _, block in blocks("tutorial.md", "console"))
    for step in re.split(r"(?m)^\$ ", session)[1:]:
        command, _, shown = step.partition("\n")
        if command.startswith(("conclave demo", "conclave watch")):
            terminal = demo if "demo" in command else watch
            terminal.enter(f"{command} <&1")
            terminal.wait_until_shown(shown)
        elif command == "# press Enter":
            time.sleep(ENTER_DELAY_S)
            demo.press("\n")
        elif command.startswith("# press "):
            demo.press(command[-1])
        else:
            client.check(command, shown)
    written = ["color", "lamps", "lamps", "report", "color", "color", "color", "color"]
    watch.wait_until_shown("\n".join(f"put 99 shop/{key}" for key in written))
    # The row that the reader looks for in the dashboard.
    client.check("conclave history --prefix prod", "…3 changed  hotfix…")
    # The dashboard suggests the key k, and has writes of several clients to show.
    client.check("curl localhost:11000/api/status", '…"demo":true…')
    for folder, writer in [("sessions", "login"), ("builds", "builder"), ("checks", "monitor")]:
        client.check(f"conclave history --prefix {folder}", f"…{writer}…")


if __name__ == "__main__":
    main()
