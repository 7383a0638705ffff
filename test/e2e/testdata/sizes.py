"""Debian's etcd3gw and Patroni list and watch on both sides of the sizes at which the JSON gateway changes its way.

etcd3gw decodes each chunk of a watch by itself. Patroni joins them, so it also reads a message above 16 MiB.
"""

import json
import os
import queue
import sys
from urllib.parse import urlparse

import etcd3gw
import etcd3gw.watch
import urllib3
from etcd3gw.utils import _encode, _increment_last_byte
from patroni.utils import iter_response_objects

where = urlparse(sys.argv[1])
client = etcd3gw.client(host=where.hostname, port=where.port)


def check(what, fact):
    if not fact:
        print("wrong:", what, flush=True)
        os._exit(1)


def with_etcd3gw(prefix, count, **options):
    events = queue.Queue()
    etcd3gw.watch.Watcher(client, prefix, events.put, range_end=_increment_last_byte(prefix), **options)
    return [events.get(timeout=60) for _ in range(count)]


def with_patroni(prefix, count, **options):
    body = {"create_request": {"key": _encode(prefix), "range_end": _encode(_increment_last_byte(prefix)), **options}}
    response = urllib3.PoolManager().urlopen("POST", sys.argv[1] + "/v3/watch", body=json.dumps(body),
                                             preload_content=False, timeout=60)
    events = []
    for message in iter_response_objects(response):
        events += message["result"].get("events", [])
        if len(events) >= count:
            return events


# The deletion of all keys is one message: of 200 kB, of 300 kB, just below 16 MiB as JSON, and just above.
for count, size in (20, 10_000), (30, 10_000), (12, 1_040_000), (12, 1_050_000):
    prefix, value = f"/{count}-{size}/", os.urandom(size // 2).hex()
    for i in range(count):
        client.put(f"{prefix}{i}", value)
    check(f"the list of {prefix}", [v for v, _ in client.get_prefix(prefix)] == [value.encode()] * count)
    events = with_etcd3gw(prefix, count, start_revision=1)
    check(f"the catch-up of {prefix}", all(e["kv"]["value"] == value.encode() for e in events))

    client.delete_prefix(prefix)
    deletion = int(events[-1]["kv"]["mod_revision"]) + 1
    for watch in [with_patroni] + [with_etcd3gw] * (size <= 1_040_000):
        events = watch(prefix, count, start_revision=deletion, prev_kv=True)
        check(f"the deletion of {prefix}", [e["prev_kv"]["value"] for e in events] == [_encode(value)] * count)

print("all is well", flush=True)
os._exit(0)  # the threads of etcd3gw's watches never end
