"""A job that runs on one machine at a time. Start it on each: python3 job.py"""

import json
import time

from conclave_client import Conclave, ConclaveError, LockLost

cluster = Conclave(timeout=2)
while True:
    with cluster.lead("jobs/report") as leader:
        while leader.is_leading():  # Each step must take less than 4 s.
            try:
                cluster.put("jobs/report", json.dumps({"token": leader.token}), fence=leader)
                print("reported with token", leader.token, flush=True)
            except ConclaveError as error:
                if not (error.is_retryable or isinstance(error, LockLost)):
                    raise
                print(error, flush=True)
            time.sleep(1)
