"""Follows a folder of configuration in Conclave: python3 follow_config.py app/"""

import json
import logging
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent / "../../client/python"))  # Not needed after `pip install`.
from conclave_client import Conclave

if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    for revision, config in Conclave().follow(sys.argv[1] if len(sys.argv) == 2 else sys.exit(__doc__)):
        print(revision, json.dumps(config, default=list), flush=True)  # Use the configuration here.
