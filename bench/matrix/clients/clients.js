// npm's etcd3 in the matrix. ../clients.go describes what it does and prints. The argument is a member's address.
const { randomBytes } = require('node:crypto');
const { Etcd3 } = require('etcd3');

const name = 'npm-etcd3';
const intervalMs = 500;
const timeoutMs = 5000;
const ttl = 10;

/**
 * @param {string} word
 * @param {unknown} [detail]
 */
function say(word, detail = '') {
  console.log(name, word, String(detail));
}

/** @param {string} address */
async function run(address) {
  const client = new Etcd3({
    hosts: address,
    defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + timeoutMs }),
  });
  for (const key of ['busy', 'quiet']) {
    const watcher = await client.watch().key(key).create();
    watcher.on('put', (kv) => String(kv.value) === 'last' && say(key));
    watcher.on('error', (error) => say('error', error));
  }
  const lease = client.lease(ttl);
  lease.on('lost', (error) => say('lost', error));
  await lease.put(`lease/${name}`).value('');
  say('ready');
  const value = randomBytes(3000);
  let calls = 0;
  setInterval(() => {
    const call = calls++ % 2 ? client.get('key') : client.put('key').value(value);
    call.exec().then(() => say('served'), (error) => say('failed', error));
  }, intervalMs);
}

process.on('unhandledRejection', (error) => say('error', error));
run(process.argv[2]);
