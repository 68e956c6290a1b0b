"""Feature flags that stay current, and outlast an outage: python3 flags.py"""

import time

from conclave_client import Conclave

flags = Conclave().mirror("flags/")

while True:  # Serve your requests here, in any thread or forked process.
    print("checkout:", flags.get("checkout", "off"), flush=True)
    time.sleep(0.5)
