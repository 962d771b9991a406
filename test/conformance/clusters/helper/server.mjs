/**
 * What the containers of the rows run: it says who answered whom, and asks others on a test's behalf.
 *
 *   node /server.mjs http:8080 https:8443 udp:8081 grpc:5000    listens on each of them, as many as are given
 *
 *   any path              who answered: {hostname, method, path, client, port, scheme, uptime}
 *   /healthz?for=SECONDS  200 so long after the start, 500 from then on
 *   /received             the paths of all requests so far
 *   /dial?…               asks another server: scheme, host, port, path, data (base64 for tcp and udp), timeout in ms
 *   /lookup?name=N        the addresses that the C library finds
 *   /resolve?name=N&type=T  records of the name servers, with the search path
 *   /set?key=K&value=V, /get?key=K  kept here, or by the servers that the variables SET_AT and GET_AT name
 *
 * UDP answers with who answered; gRPC is the health service, always serving.
 */
import { createSocket } from 'node:dgram';
import { lookup, Resolver } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { createServer as createHttp, request as askHttp } from 'node:http';
import { createServer as createHttp2 } from 'node:http2';
import { createServer as createHttps, request as askHttps } from 'node:https';
import { connect } from 'node:net';
import { hostname } from 'node:os';

const MOST_RECEIVED = 1000;
const received = [];
const plain = (address) => address.replace(/^::ffff:/, '');

const askers = {
  http: (to) => askWeb(askHttp, to),
  https: (to) => askWeb(askHttps, to),
  tcp: ({ host, port, data, timeout }) =>
    new Promise((resolve, reject) => {
      const socket = connect({ host, port, timeout }, () => socket.write(data));
      socket.on('data', (answer) => resolve({ data: answer.toString('base64') }) ?? socket.destroy());
      socket.on('timeout', () => socket.destroy(new Error('no answer in time')));
      socket.on('error', reject).on('close', () => reject(new Error('closed without an answer')));
    }),
  udp: ({ host, port, data, timeout }) =>
    new Promise((resolve, reject) => {
      const socket = createSocket('udp4');
      const end = (act, value) => (clearTimeout(timer), socket.close(), act(value));
      const timer = setTimeout(() => end(reject, new Error('no answer in time')), timeout);
      socket.on('message', (answer) => end(resolve, { data: answer.toString('base64') }));
      socket.on('error', (error) => end(reject, error));
      socket.connect(port, host, () => socket.send(data));
    }),
};

function askWeb(ask, { host, port, path, timeout }) {
  return new Promise((resolve, reject) => {
    // A connection for each request: which server answers is up to the Service.
    const options = { host, port, path, timeout, agent: false, rejectUnauthorized: false };
    const sent = ask(options, async (response) => {
      let text = '';
      for await (const chunk of response.setEncoding('utf8')) text += chunk;
      resolve({ status: response.statusCode, text });
    });
    sent.on('timeout', () => sent.destroy(new Error('no answer in time'))).on('error', reject);
    sent.end();
  });
}

async function dial(query) {
  const ask = askers[query.get('scheme') ?? 'http'];
  const data = Buffer.from(query.get('data') ?? '', 'base64');
  const [host, port, timeout] = [query.get('host'), Number(query.get('port')), Number(query.get('timeout') ?? 2000)];
  return ask({ host, port, timeout, data, path: query.get('path') ?? '/' });
}

async function resolveName(name, type) {
  const search = /^search (.*)$/m.exec(readFileSync('/etc/resolv.conf', 'utf8'))?.[1]?.split(/\s+/) ?? [];
  const resolver = new Resolver({ timeout: 2000, tries: 2 });
  const names = name.endsWith('.') ? [name] : [...search.map((domain) => `${name}.${domain}`), name];
  let last;
  for (const full of names) {
    try {
      return { name: full, records: await resolver.resolve(full, type) };
    } catch (error) {
      last = error;
    }
  }
  throw last;
}

const kept = new Map();

async function keep(pathname, search, query) {
  const at = process.env[pathname === '/set' ? 'SET_AT' : 'GET_AT'];
  if (at) return JSON.parse((await askers.http({ host: at, port: 80, path: pathname + search, timeout: 2000 })).text);
  if (pathname === '/get') return { value: kept.get(query.get('key')) };
  kept.set(query.get('key'), query.get('value'));
  return { stored: query.get('value') };
}

async function answer(scheme, request, response) {
  const url = new URL(request.url, 'http://server');
  const { pathname, searchParams: query } = url;
  const say = (status, body) => {
    response.writeHead(status, { 'Content-Type': 'application/json', 'X-Hostname': hostname() });
    response.end(JSON.stringify(body));
  };
  try {
    if (pathname === '/dial') return say(200, await dial(query));
    if (pathname === '/set' || pathname === '/get') return say(200, await keep(pathname, url.search, query));
    if (pathname === '/lookup') return say(200, await lookup(query.get('name'), { all: true, family: 4 }));
    if (pathname === '/resolve') return say(200, await resolveName(query.get('name'), query.get('type') ?? 'A'));
  } catch (error) {
    return say(200, { error: `${error.code ?? ''} ${error.message}` });
  }
  if (pathname === '/received') return say(200, received);
  if (received.length < MOST_RECEIVED) received.push(request.url);
  if (pathname === '/healthz') {
    const good = process.uptime() < Number(query.get('for') ?? Infinity);
    return say(good ? 200 : 500, { good });
  }
  const { remoteAddress, localPort } = request.socket;
  const who = { hostname: hostname(), client: plain(remoteAddress), port: localPort, uptime: process.uptime() };
  return say(200, { ...who, scheme, method: request.method, path: request.url, host: request.headers.host });
}

const tls = () => ({ cert: readFileSync('/tls.crt'), key: readFileSync('/tls.key') });

const servers = {
  http: (port) => createHttp((request, response) => void answer('http', request, response)).listen(port),
  https: (port) => createHttps(tls(), (request, response) => void answer('https', request, response)).listen(port),
  udp: (port) => {
    const socket = createSocket('udp4');
    socket.on('message', (message, { address, port: from }) => {
      const who = { hostname: hostname(), client: address, port, scheme: 'udp', path: message.toString() };
      socket.send(JSON.stringify(who), from, address);
    });
    socket.bind(port);
  },
  grpc: (port) =>
    createHttp2()
      .on('stream', (stream) => {
        stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
        stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
        // A message of two bytes: field 1 (status) is 1 (SERVING).
        stream.end(Buffer.from([0, 0, 0, 0, 2, 8, 1]));
      })
      .listen(port),
};

// The first process of a container has no default action for signals.
process.on('SIGTERM', () => process.exit(0));
for (const [scheme, port] of process.argv.slice(2).map((argument) => argument.split(':')))
  servers[scheme](Number(port));
