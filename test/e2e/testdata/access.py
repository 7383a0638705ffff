"""Debian's python3-etcd3 and Patroni notice when a watch ends with its user's access, and keep no stale cache."""

import base64
import logging
import os
import queue
import sys
import time
from urllib.parse import urlparse

import etcd3
import grpc
from etcd3 import etcdrpc
from patroni.dcs.etcd3 import Etcd3

logging.disable(logging.CRITICAL)  # Patroni logs each failure that this script causes
where = urlparse(sys.argv[1])


def check(what, fact):
    if not fact:
        print("wrong:", what, flush=True)
        os._exit(1)


def until(what, fact):
    deadline = time.monotonic() + 30
    while not fact():
        check(what, time.monotonic() < deadline)
        time.sleep(0.05)


def connect(user=None):
    client = etcd3.client(host=where.hostname, port=where.port, user=user, password=user and "pw")
    # The client passes its token in two ways, and Debian's gRPC refuses one of them without TLS.
    client.call_credentials = client.watcher._credentials = None
    return client


def change(method, **fields):
    request = getattr(etcdrpc, f"Auth{method}Request")
    getattr(etcdrpc.AuthStub(root.channel), method)(request(**fields), metadata=root.metadata)


def grant():
    change("UserGrantRole", user="app", role="app")


def revoke():
    change("UserRevokeRole", name="app", role="app")


root = connect()
for name in "root", "app":
    change("UserAdd", name=name, password="pw")
    change("RoleAdd", name=name)
    change("UserGrantRole", user=name, role=name)
change("RoleGrantPermission", name="app", perm=dict(permType=2, key=b"/service/", range_end=b"/service0"))


def watch(client):
    responses = queue.Queue()
    client.add_watch_prefix_callback("/service/", responses.put)
    return lambda: responses.get(timeout=30)


def ends(what, next_response):
    response = next_response()
    check(f"{what}: {response}", isinstance(response, grpc.RpcError) and response.code() == grpc.StatusCode.UNAVAILABLE)


# Debian's Patroni lists the members before it logs in. So, as with etcd, it starts only without authentication.
patroni = Etcd3({"host": where.netloc, "username": "app", "password": "pw", "namespace": "/service/", "scope": "pg",
                 "name": "node1", "ttl": 30, "retry_timeout": 10, "loop_wait": 10})


def cached():
    """Returns the configuration in the cache that Patroni's watch fills, or None if Patroni knows it is stale."""
    cache = patroni._client._kv_cache
    with cache.condition:
        values = [node["value"] for node in cache.copy() if node["key"] == cache._config_key]
        return base64.b64decode(values[0]).decode() if values and cache.is_ready() else None


def sees(what, value):
    """Waits until Patroni has value. Patroni may have listed it, so it must then get another one from its watch."""
    until(what, lambda: cached() == value)
    root.put("/service/pg/config", "next")
    until(what + ", and watches", lambda: cached() == "next")


def configure(value):
    root.put("/service/pg/config", value)
    return value


sees("Patroni starts", configure("0"))
nobody = watch(connect())
etcdrpc.AuthStub(root.channel).AuthEnable(etcdrpc.AuthEnableRequest())
root = connect("root")
root.put("/service/key", "secret")
ends("a watch from before authentication", nobody)

app = watch(connect("app"))
revoke()
grant()
root.put("/service/key", "readable")
check("a quiet watch survives a revocation", app().events[0].value == b"readable")
revoke()
root.put("/service/key", "secret")
ends("a watch without its permission", app)
grant()

app = watch(connect("app"))
change("UserChangePassword", name="app", password="pw")
ends("a watch after a new password", app)

sees("Patroni logs in after authentication is enabled", configure("1"))
change("UserChangePassword", name="app", password="pw")
sees("Patroni logs in again after a new password", configure("2"))
revoke()
missed = configure("3")
until("Patroni gives up its cache without the permission", lambda: cached() is None)
grant()
sees("Patroni reads what it has missed", missed)

app = watch(connect("app"))
change("UserDelete", name="app")
ends("the watch of a deleted user", app)
until("Patroni gives up the cache of a deleted user", lambda: cached() is None)

print("all is well", flush=True)
os._exit(0)  # the threads of both clients never end
