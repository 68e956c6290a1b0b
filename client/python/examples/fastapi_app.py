"""Feature flags in FastAPI: uvicorn --workers 4 fastapi_app:app"""

import os

from conclave_client import Conclave
from fastapi import FastAPI

# Reads come from memory, so they never block the event loop. uvicorn ignores Ctrl-C during this
# call, so it has a time limit.
flags = Conclave().mirror("flags/", wait=10)
app = FastAPI()


@app.get("/")
async def checkout() -> dict[str, object]:
    return {"new_checkout": flags.get("checkout") == "on", "is_current": flags.is_current, "worker": os.getpid()}
