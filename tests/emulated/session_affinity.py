"""Load balancers that remember clients for a while (`--service-affinity=timeout`), in the kernel's datapath: the
userspace one loses the first packets of each client. Runs as root in a machine of its own (`tools/emulated`).
"""

from __future__ import annotations

import subprocess
import time

from one_host import run, start

SECONDS = 5
BALANCER = f"""
ovn-nbctl lb-add services 10.96.0.1:80 10.0.0.1:80,10.0.0.2:80,10.0.0.3:80 tcp
ovn-nbctl set Load_Balancer services options:affinity_timeout={SECONDS} -- ls-lb-add pods services
ovn-nbctl --wait=hv sync
"""
SERVER = """
import socket, sys
server = socket.create_server(("", 80))
while True:
    connection, _ = server.accept(); connection.sendall(sys.argv[1].encode()); connection.close()
"""
ASK = """
import socket
for _ in range(5): print(socket.create_connection(("10.96.0.1", 80), 10).recv(9).decode())
"""


def asked() -> list[str]:
    """The endpoints that answer one connection after the other."""
    return run(f"ip netns exec pod4 python3 -c '{ASK}'").split()


start()
run(BALANCER)
for number in ("1", "2", "3"):
    subprocess.Popen(["ip", "netns", "exec", f"pod{number}", "python3", "-c", SERVER, number])
time.sleep(5)

found: set[str] = set()
for _ in range(20):
    answers = {*asked()}
    assert len(answers) == 1, answers
    found |= answers
    if len(found) > 1:
        break
    time.sleep(SECONDS + 1)
assert len(found) > 1, "the client was remembered for longer"
print("as it should be")
