"""Count up the key "python" by compare-and-swap until standard input ends, and print how often."""
import sys
import threading
import time
import urllib.parse

import etcd3

url = urllib.parse.urlparse(sys.argv[1])
c = etcd3.client(host=url.hostname, port=url.port, timeout=20)
ended = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
done = 0
while not ended.is_set():
    began = time.monotonic()
    value, _ = c.get('python')
    now = int(value or 0)
    compare = c.transactions.value('python') == value if value else c.transactions.version('python') == 0
    swapped, _ = c.transaction(compare=[compare], success=[c.transactions.put('python', str(now + 1))], failure=[])
    done += swapped
    ended.wait(10 * (time.monotonic() - began))  # the load is lighter on a slower machine
print(done)
