"""gRPC's client of C (grpc-core) against the test service, with messages as bytes: no generated code is needed."""

import sys
import threading

import grpc

address = sys.argv[1]
reference = sys.argv[2] == 'true'
SERVICE = '/grpc.testing.TestService/'


def check(what, got, want):
    if got != want:
        sys.exit(f'{what}: {got!r} instead of {want!r}')


def number(n):
    """A varint, as protobuf writes it."""
    out = bytearray()
    while n > 127:
        out.append(n & 127 | 128)
        n >>= 7
    return bytes(out + bytes([n]))


def size(n):
    """A request for an answer of n bytes (SimpleRequest.response_size)."""
    return b'\x10' + number(n)


def body(n):
    """An answer of n bytes: field 1 of the message holds the payload, whose field 2 holds the body."""
    if n == 0:
        return b'\x0a\x00'
    payload = b'\x12' + number(n) + bytes(n)
    return b'\x0a' + number(len(payload)) + payload


def failure(code, message):
    """A request for a failure (SimpleRequest.response_status, field 7; of the streaming request, too)."""
    status = b'\x08' + number(code) + b'\x12' + number(len(message.encode())) + message.encode()
    return b'\x3a' + number(len(status)) + status


def channel(**options):
    return grpc.insecure_channel(address, [(name.replace('_', '.', 1), value) for name, value in options.items()])


def error(call):
    try:
        call()
    except grpc.RpcError as e:
        return e
    sys.exit('the call did not fail')


with channel(grpc_max_receive_message_length=-1) as c:
    empty = c.unary_unary(SERVICE + 'EmptyCall')
    unary = c.unary_unary(SERVICE + 'UnaryCall')
    duplex = c.stream_stream(SERVICE + 'FullDuplexCall')
    wait = c.stream_stream(SERVICE + 'HalfDuplexCall')

    check('an empty call', empty(b'', timeout=10), b'')
    for n in 0, 1, 16384, 65536, 5_000_000:
        check(f'an answer of {n} bytes', unary(size(n), timeout=20), body(n))
    check('a large request', unary(size(3) + b'\x1a' + body(3_000_000)[1:], timeout=20), body(3))
    check('a compressed call', unary(size(100_000), timeout=20, compression=grpc.Compression.Gzip), body(100_000))

    sent = (('x-grpc-test-echo-initial', 'initial'), ('x-grpc-test-echo-trailing-bin', bytes(range(256))))
    _, call = unary.with_call(size(1), timeout=10, metadata=sent)
    check('the headers', dict(call.initial_metadata())['x-grpc-test-echo-initial'], 'initial')
    check('the trailers', dict(call.trailing_metadata())['x-grpc-test-echo-trailing-bin'], bytes(range(256)))

    e = error(lambda: unary(failure(9, 'näh\t100%\n'), timeout=10))
    check('a failure', (e.code(), e.details()), (grpc.StatusCode.FAILED_PRECONDITION, 'näh\t100%\n'))
    e = error(lambda: c.unary_unary('/none.Such/Call')(b'', timeout=10))
    check('an unknown service', e.code(), grpc.StatusCode.UNIMPLEMENTED)

    check('a stream without messages', list(duplex(iter(()), timeout=10)), [])
    check('a stream', len(list(duplex(iter([b'\x12\x02\x08\x05'] * 100), timeout=10))), 100)
    e = error(lambda: list(wait(iter([b'']), timeout=0.05)))
    # grpc-go resets the call at its deadline, which can reach the client before its own timer fires.
    if not (reference and e.code() == grpc.StatusCode.CANCELLED):
        check('a deadline', e.code(), grpc.StatusCode.DEADLINE_EXCEEDED)
    waiting = wait(iter([b'']))
    waiting.cancel()
    check('a cancelled call', error(lambda: next(waiting)).code(), grpc.StatusCode.CANCELLED)

    failed = []

    def load():
        for _ in range(100):
            if unary(size(1000), timeout=20) != body(1000):
                failed.append(1)

    threads = [threading.Thread(target=load) for _ in range(8)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    check('failures of concurrent calls', failed, [])

print('served')
