"""Addresses that no other test uses, and HTTP requests."""

import base64
import contextlib
import dataclasses
import http.client
import itertools
import json
import os
import socket
import urllib.parse

from tests.harness.process import json_lines

JSON = {"Content-Type": "application/json"}

# Below the range from which Linux takes the ports of outgoing connections and of bind(0).
_PORTS = range(20000, 32768)
# Each process begins elsewhere, so that a port is seldom reused soon after a test has ended.
_candidates = itertools.count(os.getpid() * 101)
_hosts = itertools.count(1)
_reservations = []


def free_port():
    """Returns a port that is reserved for this process, even while no server listens on it.

    The reservation is an abstract Unix socket, which the kernel releases when the process ends.
    """
    for _ in _PORTS:
        port = _PORTS[next(_candidates) % len(_PORTS)]
        reservation = socket.socket(socket.AF_UNIX)
        try:
            reservation.bind(f"\0lignum-test-port-{port}")
            with socket.socket() as probe:
                probe.bind(("", port))
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        return port
    raise OSError(f"no port in {_PORTS} is free")


def private_host():
    """Returns a new loopback address of this process, for a node that must use a fixed port."""
    network, number = os.getpid() % (200 * 256), next(_hosts)
    assert number < 255, "this process has used all its loopback addresses"
    return f"127.{20 + network // 256}.{network % 256}.{number}"


def bearer(key):
    return {"Authorization": f"Bearer {key}"}


def basic(name, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


class HttpError(AssertionError):
    """A request that had to succeed was answered with `reply`."""

    def __init__(self, reply):
        super().__init__(f"{reply.url[:300]}: status {reply.status}: {reply.text[:3000]}")
        self.reply = reply


@dataclasses.dataclass
class Reply:
    status: int
    body: bytes
    headers: http.client.HTTPMessage = dataclasses.field(repr=False)
    url: str = dataclasses.field(repr=False)

    @property
    def text(self):
        return self.body.decode(errors="replace")

    def json(self):
        return json.loads(self.body)

    def json_lines(self):
        return json_lines(self.body)

    def ok(self):
        """Returns this reply, or raises an HttpError if its status is not 2xx."""
        __tracebackhide__ = True
        if self.status // 100 != 2:
            raise HttpError(self)
        return self


@contextlib.contextmanager
def open_url(url, body=None, headers=None, *, key=None, method=None, query=None, tls=None,
             timeout=90):
    """Sends a request on a new connection, and yields the HTTPResponse before its body is read.

    The method is GET, or POST if there is a body. A dict or a list is sent as JSON. `key` is sent
    as a bearer token. `query` has the parameters of the URL, where a list repeats one. `tls` is the
    SSLContext for https. Proxies are not used, and redirects are not followed.
    """
    scheme, _, rest = url.partition("://")
    host, _, path = rest.partition("/")
    if query:
        path += "?" + urllib.parse.urlencode(query, doseq=True)
    headers = (bearer(key) if key else {}) | (headers or {})
    if isinstance(body, (dict, list)):
        body, headers = json.dumps(body), JSON | headers
    connection = (http.client.HTTPSConnection(host, timeout=timeout, context=tls)
                  if scheme == "https" else http.client.HTTPConnection(host, timeout=timeout))
    with contextlib.closing(connection):
        connection.request(method or ("GET" if body is None else "POST"), "/" + path,
                           body.encode() if isinstance(body, str) else body, headers)
        with connection.getresponse() as response:
            yield response


def call(url, body=None, headers=None, **options):
    """Returns the whole Reply to a request, whatever its status. See open_url() for the options."""
    with open_url(url, body, headers, **options) as response:
        return Reply(response.status, response.read(), response.headers, url)


def status_of(url, timeout=5, **options):
    """Returns the status of a GET request, or None if the server does not reply."""
    try:
        return call(url, timeout=timeout, **options).status
    except (ConnectionError, TimeoutError, http.client.HTTPException):
        return None
