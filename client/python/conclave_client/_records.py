"""Keys with their values."""

from base64 import b64decode
from dataclasses import dataclass
from typing import Literal

from ._errors import Json

Level = Literal["stale", "default", "consistent"]
Value = str | bytes  # A value that is not UTF-8 is read as `bytes`.


@dataclass(frozen=True)
class Record:
    """A key with its value. `revision` is that of its last write, as `if_revision` takes it."""

    key: str
    value: Value
    revision: int
    content_type: str

    @property
    def data(self) -> bytes:
        """The value as it is stored."""
        return to_bytes(self.value)

    @property
    def text(self) -> str:
        """The value as text. Bytes that are not UTF-8 become U+FFFD."""
        return self.value if isinstance(self.value, str) else self.value.decode(errors="replace")


def parse_record(fields: Json) -> Record:
    value = fields["value"] if "value" in fields else b64decode(fields["value_base64"])
    return Record(fields["key"], value, fields["mod_revision"], fields["content_type"])


def to_bytes(value: Value) -> bytes:
    return value.encode() if isinstance(value, str) else value
