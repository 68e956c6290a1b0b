"""A web service that is slow to start and to stop: python3 slow_service.py PORT SECONDS

It answers 503 while it starts. After TERM it closes its port, and ends once the file PORT.end exists.
"""

import signal
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

port, seconds = sys.argv[1], float(sys.argv[2])
ready_at = time.monotonic() + seconds


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200 if time.monotonic() >= ready_at else 503)
        self.end_headers()
        self.wfile.write(port.encode())


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
with HTTPServer(("127.0.0.1", int(port)), Handler) as server:
    Thread(target=server.serve_forever, args=[0.05]).start()
    signal.sigwait([signal.SIGTERM])
    server.shutdown()
time.sleep(seconds)
while not Path(f"{port}.end").exists():
    time.sleep(0.05)
