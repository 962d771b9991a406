"""Prints the TCP ports of a lab host that accept a connection, as JSON. Run it with `scripts/lab internet`."""
import select
import socket
import sys

BATCH = 500
PATIENCE_MS = 1000

found = []
for first in range(1, 65536, BATCH):
    poll, pending = select.poll(), {}
    for port in range(first, min(first + BATCH, 65536)):
        client = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        client.connect_ex((sys.argv[1], port))
        pending[client.fileno()] = (client, port)
        poll.register(client, select.POLLOUT)
    while pending and (events := poll.poll(PATIENCE_MS)):
        for descriptor, event in events:
            client, port = pending.pop(descriptor)
            poll.unregister(descriptor)
            if not event & select.POLLERR and client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0:
                found.append(port)
            client.close()
    for client, _ in pending.values():
        client.close()
print(sorted(found))
