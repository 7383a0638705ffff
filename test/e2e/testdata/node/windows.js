// Sends requests whose sizes lie around each flow-control window of a member. It prints "all is well" or fails.
//
// Node's http2 module is built on nghttp2, which sends no DATA frame while the window is 0, not even an empty one.
// grpc-js up to 1.14.2 ends each request with such a frame.
const http2 = require('node:http2');

const address = process.argv[2].replace('http://', '');
const narrowWindow = 65_535, wideWindow = 2 << 20, prefixBytes = 5;
const unary = '/etcdserverpb.KV/Range', streaming = '/etcdserverpb.KV/RangeStream';
const patience = 20_000;

/**
 * @typedef {object} Connection
 * @property {(method: string, request: Buffer) => Promise<string>} call resolves with 'ok' or with the error
 * @property {() => void} close
 */

/**
 * Returns a RangeRequest for one key that takes so many bytes, with gRPC's prefix.
 * @param {number} bytes from 16,400 on
 * @returns {Buffer}
 */
function request(bytes) {
  const key = bytes - prefixBytes - 5; // the field's tag, and its length as a varint that is padded to four bytes
  const length = [0, 7, 14].map(shift => key >> shift & 127 | 128);
  return Buffer.concat([Buffer.from([0x0a, ...length, key >> 21]), Buffer.alloc(key, 'k')]);
}

/** @returns {Connection} a connection of the bare http2 module */
function connectBare() {
  const session = http2.connect(`http://${address}`);
  return {
    close: () => session.destroy(),
    call: (method, body) => new Promise(resolve => {
      const prefix = Buffer.alloc(prefixBytes);
      prefix.writeUInt32BE(body.length, 1);
      const headers = { ':method': 'POST', ':path': method, 'content-type': 'application/grpc', te: 'trailers' };
      const stream = session.request(headers);
      const onHeaders = h => 'grpc-status' in h && resolve(h['grpc-status'] === '0' ? 'ok' : h['grpc-message']);
      stream.on('response', onHeaders).on('trailers', onHeaders).on('error', e => resolve(e.message)).resume();
      stream.write(Buffer.concat([prefix, body]), () => stream.end());
    }),
  };
}

/**
 * @param {string} name of a package of grpc-js
 * @returns {Connection}
 */
function connectGrpc(name) {
  const grpc = require(name), same = bytes => bytes;
  const client = new grpc.Client(address, grpc.credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
  return {
    close: () => client.close(),
    call: (method, body) => new Promise(resolve => {
      if (method === unary) {
        client.makeUnaryRequest(method, same, same, body, e => resolve(e?.message ?? 'ok'));
      } else {
        client.makeServerStreamRequest(method, same, same, body)
          .on('error', e => resolve(e.message)).on('status', s => resolve(s.code === 0 ? 'ok' : s.details)).resume();
      }
    }),
  };
}

/**
 * Sends requests at the same time, and throws unless all succeed.
 * @param {Connection} connection
 * @param {string} method
 * @param {number[]} sizes
 */
async function send(connection, method, sizes) {
  let timer;
  const late = new Promise(resolve => { timer = setTimeout(resolve, patience, 'no answer'); });
  const results = await Promise.all(sizes.map(size => Promise.race([connection.call(method, request(size)), late])));
  clearTimeout(timer);
  const failed = results.findIndex(result => result !== 'ok');
  if (failed >= 0) throw new Error(`${method} with ${sizes[failed]} bytes: ${results[failed]}`);
}

/** The requests that bring a new connection into each state, step by step. */
const states = {
  'new': [],
  'wide': [[100_000]],
  'narrow after a larger request': [[100_000], [wideWindow + 100_000]],
  'after a burst': [[100_000], Array(8).fill(1_000_000)],
};

/**
 * Sends each size on connections in each state. Only narrow windows stay as they are, whatever is sent.
 * @param {() => Connection} connect
 */
async function sweep(connect) {
  const around = window => [window - 1, window, window + 1];
  const sizes = [...around(narrowWindow), 100_000, ...around(wideWindow)];
  for (const [state, steps] of Object.entries(states)) {
    for (const together of steps.length < 2 ? sizes.map(size => [size]) : [sizes]) {
      const connection = connect();
      try {
        for (const step of steps) await send(connection, unary, step);
        for (const size of together) {
          await send(connection, streaming, [Math.min(size, wideWindow)]); // this leaves the windows as they are
          await send(connection, unary, [size]);
        }
      } catch (e) {
        throw new Error(`${state}: ${e.message}`);
      } finally {
        connection.close();
      }
    }
  }
}

async function main() {
  const clients = {
    'http2': connectBare,
    'old grpc-js': () => connectGrpc('old-grpc-js'),
    'newest grpc-js': () => connectGrpc('@grpc/grpc-js'),
  };
  await Promise.all(Object.entries(clients).map(([name, connect]) => sweep(connect).catch(e => {
    console.log(`${name}, ${e.message}`);
    process.exitCode = 1;
  })));
  if (!process.exitCode) console.log('all is well');
  process.exit();
}

main();
