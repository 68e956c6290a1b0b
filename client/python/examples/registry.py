"""Registers a service, and shows all its instances: python3 registry.py NAME ADDRESS"""

import json
import signal
import sys
from contextlib import suppress

from conclave_client import Conclave

name, address = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
signal.signal(signal.SIGTERM, signal.default_int_handler)  # Deregister at once, as after Ctrl-C.

cluster = Conclave()
with suppress(KeyboardInterrupt), cluster.register(f"services/web/{name}", address):
    for _, instances in cluster.follow("services/web/"):
        print(json.dumps(instances, default=list), flush=True)
