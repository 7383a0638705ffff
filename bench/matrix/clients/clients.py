"""The Python clients of the matrix. ../clients.go describes what each does and prints.

The arguments are the addresses of the member with the fault, of nginx and of grpc-proxy.
"""
import base64
import itertools
import logging
import os
import sys
import threading
import time

import etcd3
import etcd3gw
import etcd3gw.watch
from patroni.dcs.etcd3 import Etcd3

INTERVAL, TIMEOUT, TTL = 0.5, 5, 10
VALUE = base64.b64encode(os.urandom(2250)).decode()


def say(name, word, detail=''):
    os.write(1, f'{name} {word} {detail!r}\n'.encode())


def spawn(function, *args):
    threading.Thread(target=function, args=args).start()


def call(name, function, timeout=TIMEOUT):
    began = time.monotonic()
    try:
        function()
        say(name, 'served' if time.monotonic() - began < timeout else 'failed')
    except Exception as error:
        say(name, 'failed', str(error))


def renew(lease):
    while True:
        time.sleep(TTL / 3)
        try:
            lease.refresh()
        except Exception:
            pass  # the key of the lease shows whether that mattered


def work(name, client):
    lease = client.lease(TTL)
    client.put('lease/' + name, '', lease)
    spawn(renew, lease)
    say(name, 'ready')
    for function in itertools.cycle([lambda: client.put('key', VALUE), lambda: client.get('key')]):
        spawn(call, name, function)
        time.sleep(INTERVAL)


def saw(name, key, value):
    if value == b'last':
        say(name, key.decode())


def grpc_client(name, address):
    def on_response(response):
        for event in getattr(response, 'events', []):
            saw(name, event.key, event.value)

    client = etcd3.client(*address.split(':'), timeout=TIMEOUT)
    for key in 'busy', 'quiet':
        client.add_watch_callback(key, on_response)
    work(name, client)


def json_client(name, address):
    client = etcd3gw.Etcd3Client(*address.split(':'), api_path='/v3/')
    for key in 'busy', 'quiet':
        etcd3gw.watch.Watcher(client, key, lambda event: saw(name, event['kv']['key'], event['kv'].get('value')))
    work(name, client)


def patroni(name, address):
    """Runs a primary's loop with Patroni's own module for etcd. A failed call would demote the primary."""
    def cycle():
        cluster = store.get_cluster(True)
        if not store.update_leader(int(time.time())):
            raise RuntimeError('the leader key was not renewed')
        if cluster.initialize == 'last':  # from the cache, which its only watch fills
            say(name, 'busy')
            say(name, 'quiet')

    host, port = address.split(':')
    store = Etcd3({'host': host, 'port': int(port), 'scope': 'matrix', 'name': name, 'ttl': 30, 'loop_wait': 2, 'retry_timeout': 10})
    store._client.set_base_uri('http://' + address)
    store.attempt_to_acquire_leader()
    store._client.put('lease/' + name, '', store._lease)
    say(name, 'ready')
    while True:
        call(name, cycle, timeout=30)
        time.sleep(2)


logging.disable()
member, nginx, proxy = sys.argv[1:]
spawn(grpc_client, 'python-etcd3', member)
spawn(grpc_client, 'python-etcd3/nginx', nginx)
spawn(grpc_client, 'python-etcd3/grpc-proxy', proxy)
spawn(json_client, 'etcd3gw', member)
patroni('patroni', member)
