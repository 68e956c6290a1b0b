"""Puts, gets, lists, transacts and looks at a lock through the generated package `conclave`."""

from io import BytesIO

from conclave import Client
from conclave.api.keys import get_api_keys, get_api_keys_by_key, put_api_keys_by_key
from conclave.api.locks import get_api_locks_by_name, post_api_locks_by_name
from conclave.api.multi import get_api_multi_keys, put_api_multi_keys_by_key
from conclave.api.txn import post_api_txn
from conclave.models import AcquireLock, OperationType1, Transaction
from conclave.types import File

client = Client(base_url="http://localhost:11000", timeout=10, raise_on_unexpected_status=True)
city = "Zürich".encode()

assert put_api_keys_by_key.sync("python/a", client=client, body=File(BytesIO(city))).created
assert get_api_keys_by_key.sync("python/a", client=client).payload.read() == city
assert get_api_keys_by_key.sync("absent", client=client).code == "key_not_found"

put = OperationType1(op="put", key="python/b", value="1")
assert post_api_txn.sync(client=client, body=Transaction(then=[put])).succeeded
page = get_api_keys.sync(client=client, prefix="python/")
assert [record.value for record in page.keys] == ["Zürich", "1"]

assert get_api_locks_by_name.sync("python", client=client).holder is None
grant = post_api_locks_by_name.sync("python", client=client, body=AcquireLock(owner="me"))
assert get_api_locks_by_name.sync("python", client=client).token == grant.token
assert post_api_locks_by_name.sync("python", client=client, body=AcquireLock()).code == "lock_held"

put_api_multi_keys_by_key.sync("m", client=client, body=File(BytesIO(city)))
assert get_api_multi_keys.sync(client=client)[0].values[0].value == "Zürich"
