"""The command of a pod that serves HTTP on port 8080 to a test that counts lost connections.

`python -m http.server` has a listen queue of five. If it gets no CPU for 60 ms, the kernel drops a SYN, and the client
cannot tell that from a drop by a policy.
"""

_PROGRAM = """
import http.server, socket
http.server.ThreadingHTTPServer.request_queue_size = socket.SOMAXCONN
http.server.ThreadingHTTPServer(("", 8080), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
WEB_SERVER = ["/usr/bin/python3", "-c", _PROGRAM]
