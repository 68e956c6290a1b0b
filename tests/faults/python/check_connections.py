"""Kept connections, and the files with the token and the certificates. The last check kills the node."""

import base64
import os
import select
import signal
import socket
import ssl
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from unittest.mock import patch

from checking import SOON, raised, run_checks, warnings
from conclave_client import Conclave, ConclaveError, Refused, Unavailable
from conclave_client._connections import Connection

ADDRESS = os.environ["CONCLAVE_ADDR"]
TOKEN = Path("token").read_text().strip()
SECRET = Path(os.environ["SECRET_FILE"]).read_text()
ENCODED_SECRET = base64.b64encode(SECRET.encode()).decode()


def check_threads_share_few_connections() -> None:
    def write_and_read(number: int) -> None:
        assert cluster.get(f"checks/{number}") is None
        cluster.put(f"checks/{number}", str(number))
        record = cluster.get(f"checks/{number}")
        assert record and record.text == str(number)

    cluster = Conclave()
    with patch("socket.getaddrinfo", wraps=socket.getaddrinfo) as dials, ThreadPoolExecutor(4) as pool:
        list(pool.map(write_and_read, range(200)))
    # Only a connection that a busy machine has left idle for seconds is replaced.
    assert 1 <= dials.call_count <= 12, dials.call_count

    assert raised(Refused, lambda: cluster.put("checks/large", bytes(9 << 20))).code == "too_large"
    cluster.put("checks/after", "")


def check_the_host_header_omits_only_the_port_of_the_scheme() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for has_tls, port, host in (True, 443, "kv"), (True, 80, "kv:80"), (False, 80, "kv"), (False, 443, "kv:443"):
        with context.wrap_socket(socket.socket(), server_hostname="kv") if has_tls else socket.socket() as sock:
            http = Connection(sock, "kv", port).http
            with patch.object(http, "send") as send:
                http.request("GET", "/")
            assert f"\r\nHost: {host}\r\n".encode() in send.call_args.args[0], send.call_args


def check_byte_order_marks() -> None:
    for encoding in "utf-8", "utf-16-le", "utf-16-be":
        for name in "token", "ca.pem":
            Path(f"marked-{name}").write_text("\ufeff" + Path(name).read_text(), encoding, newline="\r\n")
        Conclave(token_file="marked-token", cacert="marked-ca.pem").put("checks/marked", "")
        with patch.dict(os.environ, CONCLAVE_CACERT="", SSL_CERT_FILE="marked-ca.pem"):
            Conclave().put("checks/marked", "")


def check_no_error_shows_a_token_or_secret() -> None:
    def with_file(content: bytes) -> None:
        Path("wrong").write_bytes(content)
        Conclave(token_file="wrong").get("checks/key")

    contents = [SECRET.encode(), f"{TOKEN}\n{TOKEN}\n".encode(), TOKEN.encode("utf-16-le"), TOKEN.encode() + b"\xff"]
    mistakes: list[Callable[[], object]] = [
        *(partial(with_file, content) for content in contents),
        *(partial(Conclave, token=text) for text in (SECRET, ENCODED_SECRET, f"Bearer {TOKEN}")),
        *(partial(Conclave, token_file=text) for text in (SECRET, ENCODED_SECRET, TOKEN)),
        *(partial(Conclave, cacert=text) for text in (SECRET, TOKEN)),
        *(partial(Conclave, text) for text in (TOKEN, f"https://app:{TOKEN}@{ADDRESS}")),
    ]
    for mistake in mistakes:
        error = raised(Exception, mistake)
        assert isinstance(error, ValueError | OSError), error
        shown = "".join(traceback.format_exception(error)) + repr(error)
        assert not any(part in shown for part in [TOKEN[-20:], ENCODED_SECRET[60:80], *SECRET.splitlines()[1:3]])


def check_a_wrong_replacement_keeps_the_token() -> None:
    Path("renewed").write_text(TOKEN)
    cluster = Conclave(token_file="renewed")
    with warnings() as log:
        for content in "", SECRET, f"{TOKEN}\n{TOKEN}":
            Path("renewed").write_text(content)
            cluster.put("checks/key", "")
    assert len(log) == 1 and "previous token stays in use" in log[0].getMessage()


def check_a_missing_token_is_explained() -> None:
    Path("empty").write_text("\n")
    assert "the token file empty is empty" in str(raised(Refused, lambda: Conclave(token_file="empty").get("checks/key")))
    with patch.dict(os.environ, CONCLAVE_TOKEN_FILE="", CONCLAVE_CACERT="", CONCLAVE_SECRET=os.environ["SECRET_FILE"]):
        for address in ADDRESS, f"https://{ADDRESS}":
            error = raised(ConclaveError, partial(Conclave(address, timeout=1).get, "checks/key"))
            assert "a token is needed" in str(error), error


def check_a_stopped_cluster_is_unavailable() -> None:
    cluster = Conclave(timeout=3)
    cluster.put("checks/key", "through a connection that is kept")
    node = os.pidfd_open(int(os.environ["LEADER_PID"]))
    signal.pidfd_send_signal(node, signal.SIGKILL)
    assert select.select([node], [], [], SOON)[0], "the node has not ended"
    raised(Unavailable, lambda: cluster.put("checks/key", "never sent"))


run_checks(globals())
