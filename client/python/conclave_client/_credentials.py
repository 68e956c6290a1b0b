"""The access token and the certificates to trust. No message may quote a token or a secret."""

import codecs
import errno
import json
import logging
import os
import re
import ssl
from base64 import urlsafe_b64decode
from collections.abc import Mapping
from pathlib import Path

_MAX_TOKEN_FILE_BYTES = 64 << 10  # A token has at most 4 KiB.
_BYTE_ORDER_MARKS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
_SECRET = re.compile("PRIVATE KEY-----|LS0tLS1CRUdJTi")  # The second is PEM in Base64, as Kubernetes stores it.
_CREATE_TOKEN = "create one with `conclave token create`"
_log = logging.getLogger("conclave_client")


class Login:
    """The token of a client. Its file is read for each request, so that it can be renewed."""

    def __init__(self, token: str | None, file: str | Path | None) -> None:
        self._file = None if token else file or os.getenv("CONCLAVE_TOKEN_FILE")
        self._token = _checked(token or "", "the argument `token`")
        self._is_file_invalid = False
        # An empty file counts too, because its token may arrive later.
        self.needs_tls = bool(token or self._file)
        if self._file and has_secret(str(self._file)):
            raise FileNotFoundError(errno.ENOENT, "a token or secret was given instead of the name of a token file")
        self.headers()

    def headers(self) -> dict[str, str]:
        if self._file:
            self._read(self._file)
        return {"Authorization": f"Bearer {self._token}"} if self._token else {}

    def headers_for_repetition(self, earlier: Mapping[str, str]) -> Mapping[str, str]:
        """Keeps the earlier token if the present one has another name. Request ids belong to the name."""
        present = self.headers()
        return present if _token_name(present) == _token_name(earlier) else earlier

    def advice(self) -> str | None:
        """Returns why no token is sent, if the user seems to expect one."""
        if self._token:
            return None
        if self._file:
            return f"the token file {self._file} is empty"
        if os.getenv("CONCLAVE_SECRET"):
            return (
                "this client does not read CONCLAVE_SECRET, and a token is needed: "
                f"{_CREATE_TOKEN}, and set CONCLAVE_TOKEN_FILE and CONCLAVE_CACERT"
            )
        return None

    def _read(self, path: str | Path) -> None:
        """Keeps the last token while the file has none, as for a moment while it is replaced."""
        try:
            with open(path, "rb") as file:
                text = _decode(file.read(_MAX_TOKEN_FILE_BYTES))
            self._token = _checked(text, f"the token file {path}") or self._token
            self._is_file_invalid = False
        except OSError:
            if not self._token:
                raise
        except ValueError as error:
            if not self._token:
                raise
            if not self._is_file_invalid:
                self._is_file_invalid = True
                _log.warning("%s; the previous token stays in use", error)


class Trust:
    """The certificates to trust, and the name that a node's certificate must have."""

    def __init__(self, cacert: str | Path | None) -> None:
        self._cacert = cacert or os.getenv("CONCLAVE_CACERT") or None
        self._context: ssl.SSLContext | None = None
        # A node's certificate always has this name, but may lack the address that the client uses.
        subjects = [str(it["subject"]) for it in self.context().get_ca_certs()] if self._cacert else []
        is_of_secret = subjects and all(re.search("'conclave [0-9a-f]{16}'", it) for it in subjects)
        self.node_name = "conclave.internal" if is_of_secret else None

    def context(self) -> ssl.SSLContext:
        """Loads the certificates at the first call. Those of the system take as long as many requests."""
        if self._context is None:
            # OpenSSL reads no file with a byte order mark.
            if marked := _marked_text(self._cacert or os.getenv("SSL_CERT_FILE")):
                self._context = ssl.create_default_context(cadata=marked)
            else:
                self._context = ssl.create_default_context(cafile=self._cacert)
        return self._context


def has_secret(text: str) -> bool:
    """Returns whether the text contains a token or a private key."""
    return bool(re.search(r"conclave_eyJ[\w-]{16}", text) or _SECRET.search(text))


def _token_name(headers: Mapping[str, str]) -> object:
    """Returns None without a token, and for one that Conclave has not made."""
    claims = headers.get("Authorization", "").removeprefix("Bearer conclave_").partition(".")[0]
    try:
        return json.loads(urlsafe_b64decode(claims + "=="))["name"]
    except (ValueError, LookupError, TypeError):
        return None


def _checked(text: str, source: str) -> str:
    """Returns the token in `text`, which may be empty."""
    token = text.strip().removeprefix("\ufeff")
    if _SECRET.search(token):
        raise ValueError(f"{source} has a cluster's secret instead of a token; {_CREATE_TOKEN}")
    if not re.fullmatch("[!-~]*", token):
        raise ValueError(f"{source} must have one token and nothing else; {_CREATE_TOKEN}")
    return token


def _encoding(data: bytes) -> str | None:
    return next((name for mark, name in _BYTE_ORDER_MARKS.items() if data.startswith(mark)), None)


def _decode(data: bytes) -> str:
    # A UnicodeDecodeError would carry the file's content.
    return data.decode(_encoding(data) or "utf-8", errors="replace")


def _marked_text(path: str | Path | None) -> str | None:
    """Returns the ASCII text of a file that has a byte order mark. A pipe is left unread."""
    data = Path(path).read_bytes() if path and os.path.isfile(path) else b""
    return _decode(data).encode("ascii", errors="ignore").decode() if _encoding(data) else None
