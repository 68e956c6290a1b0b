"""Feature flags in Flask: gunicorn --preload --workers 4 flask_app:app"""

import os

from conclave_client import Conclave
from flask import Flask

flags = Conclave().mirror("flags/")  # Each forked worker keeps its own copy current.
app = Flask(__name__)


@app.get("/")
def checkout() -> dict[str, object]:
    return {"new_checkout": flags.get("checkout") == "on", "is_current": flags.is_current, "worker": os.getpid()}
