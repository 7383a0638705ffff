"""Thirty students make the lab's calls at once, on the same keys, and all compete for one lock.

The arguments are the folder of the lab and a credentials file. Any error ends the program with a traceback.
"""

import argparse
import concurrent.futures
import sys
import tempfile
import threading

sys.dont_write_bytecode = True
sys.path.insert(0, sys.argv[1])
import lab  # it also installs the workaround for the lock

STUDENTS, ROUNDS = 30, 2
lab.TIMEOUT = 60  # thirty clients share one interpreter
together = threading.Barrier(STUDENTS, timeout=120)


def student(number):
    with lab.connect_to(options) as etcd:
        key = f'{lab.USERS}student{number}'
        watch = etcd.add_watch_prefix_callback(lab.USERS, lambda response: None)
        together.wait()
        for _ in range(ROUNDS):
            lease = etcd.lease(60)
            etcd.put(key, 'host-1', lease=lease)
            list(lease.refresh())
            assert etcd.replace(key, 'host-1', 'host-2')
            etcd.transaction(compare=[etcd.transactions.version(lab.ERRORS) == 0], failure=[],
                             success=[etcd.transactions.put(lab.USERS + name, host) for name, host in lab.read_users()])
            assert list(etcd.get_prefix(lab.USERS))
            printer = etcd.lock(lab.PRINTER)
            while not printer.acquire(timeout=0.2):  # the client misses a release just before it waits
                pass
            etcd.put('/printed', str(int(etcd.get('/printed')[0] or 0) + 1))
            assert printer.release()
        etcd.cancel_watch(watch)
        together.wait()
        assert int(etcd.get('/printed')[0]) == STUDENTS * ROUNDS


with tempfile.TemporaryDirectory() as scratch, concurrent.futures.ThreadPoolExecutor(STUDENTS) as pool:
    options = argparse.Namespace(credentials=sys.argv[2], **dict.fromkeys(
        ['endpoint', 'cacert', 'cert', 'key', 'user', 'password', 'prefix']))
    lab.read_credentials(options, scratch)
    list(pool.map(student, range(STUDENTS)))
