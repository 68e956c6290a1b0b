"""Feature flags that stay current, and outlast an outage: python3 flags.py"""

import time
from collections import deque
from threading import Thread

from conclave_client import Conclave

updates = Conclave().follow("flags/")
newest = deque([next(updates)], maxlen=1)  # Waits for the first result.
follower = Thread(target=newest.extend, args=[updates], daemon=True)
follower.start()

while follower.is_alive():  # Serve your requests here.
    _, flags = newest[-1]
    print("checkout:", flags.get("flags/checkout", "off"), flush=True)
    time.sleep(0.5)
raise SystemExit("the cluster refuses to send the flags")
