import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type RequestListener, type Server } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { ApiError } from '../../../../src/api/errors.js';
import type { MethodName } from '../../../../src/api/node-calls/methods.js';
import { METHOD_NAMES } from '../../../../src/api/node-calls/routes.js';
import { isRecord } from '../../../../src/base/is-record.js';
import type { Call, NodeHandlers } from '../../../../src/client/node-calls/calls.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { clientAt, PEER, portOf, serveMethods } from '../../../support/node-calls.js';
import { EXCHANGES, type Exchange, type Message } from './exchanges.js';

const streamOf = (content: string) => Readable.from([Buffer.from(content)]);
const failure = (code: string) => Object.assign(new Error('the reason'), { code });

/** The body of a message, and those of its headers that `like` has. */
async function read(message: IncomingMessage, like: Message) {
  const headers = Object.fromEntries(Object.keys(like.headers ?? {}).map((name) => [name, message.headers[name]]));
  return { headers, body: await text(message) };
}

describe('calls between nodes', () => {
  let server: Server;
  let clock: ManualClock;
  beforeEach(() => void (clock = new ManualClock()));
  afterEach(() => server.close().closeAllConnections());

  const client = () => clientAt(() => portOf(server), clock);
  const listen = (listener: RequestListener) =>
    once((server = createServer(listener)).listen(0, '127.0.0.1'), 'listening');
  const serve = async (handlers: NodeHandlers) =>
    void (server = await serveMethods(handlers, () => ({ ...PEER, isAdministrator: true }), clock));

  async function send({ line, headers = {}, body }: Exchange['request']): Promise<IncomingMessage> {
    const [method, path] = line.split(' ');
    const sent = request({ host: '127.0.0.1', port: portOf(server), method, path, headers, agent: false });
    return ((await once(sent.end(body), 'response')) as [IncomingMessage])[0];
  }

  function call(name: MethodName): Promise<unknown> {
    const { parameters, data } = EXCHANGES[name] as Exchange;
    return client().call('n1', name, parameters, { data: data === undefined ? undefined : streamOf(data) });
  }

  for (const name of METHOD_NAMES) {
    const { parameters, data = '', request: asked, response: answer, result } = EXCHANGES[name] as Exchange;

    it(`make ${name} as a server of 400d1ee9 expects it`, async () => {
      let seen: unknown;
      await listen((incoming, response) => {
        void read(incoming, asked).then((message) => {
          seen = { line: `${incoming.method} ${incoming.url}`, ...message };
          response.writeHead(answer.status, answer.headers).end(answer.body);
        });
      });
      const got = await call(name);
      const content = isRecord(got) && got['content'];
      assert.deepEqual(content ? { ...got, content: await text(content as Readable) } : got, result);
      assert.deepEqual(seen, { headers: {}, body: '', ...asked });
    });

    it(`answer ${name} as a client of 400d1ee9 expects it`, async () => {
      let seen: unknown;
      async function handler(values: unknown, given: Call) {
        seen = [JSON.parse(JSON.stringify(values)), await text(given.data)];
        const content = isRecord(result) && result['content'];
        return content ? { ...result, content: streamOf(content as string) } : result;
      }
      await serve({ [name]: handler });
      const response = await send(asked);
      const message = { status: response.statusCode, ...(await read(response, answer)) };
      assert.deepEqual(message, { headers: {}, body: '', ...answer });
      assert.deepEqual(seen, [parameters, data]);
    });
  }

  for (const [name, code, status, headers] of [
    ['volumes.receive', 'ERR_VOLUME_REFUSED', 409, {}],
    ['volumes.receive', 'ERR_POOL_FULL', 507, {}],
    ['archives.save', 'ERR_VOLUME_REFUSED', 409, {}],
    ['archives.load', 'ERR_UNUSABLE_ARCHIVE', 422, {}],
    ['archives.load', 'ERR_POOL_FULL', 507, {}],
    ['linkedVolumes.receive', 'ERR_STREAM_UNUSABLE', 500, { 'skein-error-code': 'ERR_STREAM_UNUSABLE' }],
  ] as const) {
    it(`carry ${code} of ${name} as 400d1ee9 does`, async () => {
      await serve({ [name]: () => Promise.reject(failure(code)) });
      const response = await send(EXCHANGES[name].request);
      assert.deepEqual(
        [response.statusCode, await read(response, { headers })],
        [status, { headers, body: 'the reason' }],
      );
      server.close();
      await listen((_, old) => old.writeHead(status, headers).end('the reason'));
      await assert.rejects(call(name), { code, status, message: /^node n1.*: the reason$/ });
    });
  }

  it("answer a user's failed call with a Status object", async () => {
    await serve({ 'trash.purge': () => Promise.reject(new ApiError(404, 'NotFound', 'no such entry')) });
    const response = await send(EXCHANGES['trash.purge'].request);
    const { kind, message } = JSON.parse(await text(response)) as Record<string, unknown>;
    assert.deepEqual([response.statusCode, kind, message], [404, 'Status', 'no such entry']);
  });

  it('say when a node lacks a capability', async () => {
    await serve({});
    await assert.rejects(call('linkedVolumes.list'), { code: 'ERR_UNSUPPORTED', message: /needs a newer release/ });
  });

  it('refuse malformed and oversized parameters before a handler sees them', async () => {
    await serve({ 'policy.announce': () => assert.fail('called'), 'volumes.read': () => assert.fail('called') });
    const announcement = EXCHANGES['policy.announce'].request;
    const requests = [
      ...['', '[]', '{"pod":{},"addresses":[]}', announcement.body + ' '.repeat(4_096)].map((body) => ({
        ...announcement,
        body,
      })),
      { line: 'GET /skein/v1/volumes/data/newest' },
      { line: 'GET /skein/v1/volumes/..%2Fdata/1.1' },
    ];
    for (const one of requests) assert.equal((await send(one)).statusCode, 400, JSON.stringify(one));
    assert.equal((await send({ line: 'GET /skein/policy/pods' })).statusCode, 405);
    await assert.rejects(client().call('n1', 'volumes.list', { volume: '../../../pods' }), /invalid volume/);
  });

  it('refuse a malformed or oversized answer', async () => {
    const bodies = ['[1]', JSON.stringify(Array(20_000).fill('1.1'))];
    await listen((_, response) => response.end(bodies.shift()));
    await assert.rejects(call('volumes.list'), /malformed/);
    await assert.rejects(call('volumes.list'), /too long/);
  });

  it('bring the reason for a refusal back in the middle of an endless upload, and end the upload', async () => {
    await serve({ 'volumes.receive': () => Promise.reject(failure('ERR_POOL_FULL')) });
    const data: Readable = new Readable({ read: () => data.push(Buffer.alloc(2 ** 16)) });
    const sent = client().call('n1', 'volumes.receive', { volume: 'data', number: '1.1' }, { data });
    await assert.rejects(sent, { code: 'ERR_POOL_FULL' });
    assert.ok(data.destroyed);
  });

  it('fail at both ends when the data breaks off', async () => {
    const begun = Promise.withResolvers<Call>();
    await serve({ 'volumes.receive': (_, given) => (begun.resolve(given), Promise.withResolvers<void>().promise) });
    const data = new PassThrough();
    data.write('half');
    const sent = client().call('n1', 'volumes.receive', { volume: 'data', number: '1.1' }, { data });
    const received = text((await begun.promise).data);
    data.destroy(new Error('btrfs send has failed'));
    await Promise.all([assert.rejects(sent, /btrfs send has failed/), assert.rejects(received)]);
  });

  it('carry a duplex call both ways at once, until the caller ends it', async () => {
    const begun = Promise.withResolvers<Call>();
    await serve({
      'nfs.connect': (_, given) => (
        begun.resolve(given),
        Promise.resolve({ term: '1', content: given.data.pipe(new PassThrough()) })
      ),
    });
    const data = new PassThrough();
    const { content } = await client().call('n1', 'nfs.connect', { volume: 'data' }, { data });
    for (const message of ['first', 'second']) {
      data.write(message);
      assert.equal(String(await once(content, 'data')), message);
    }
    const { signal } = await begun.promise;
    data.destroy();
    await once(signal, 'abort');
  });

  it('give up at the deadlines for an answer and for its first byte', async () => {
    const begun = Promise.withResolvers<void>();
    await serve({
      'images.status': () => (begun.resolve(), Promise.withResolvers<never>().promise),
      'images.save': () => Promise.resolve({ content: new PassThrough() }),
    });
    const status = assert.rejects(call('images.status'), /node n1 does not answer/);
    const { content } = await client().call('n1', 'images.save', { ref: 'web' });
    await begun.promise;
    await clock.advance(10_000);
    await status;
    assert.equal(content.destroyed, false);
    await clock.advance(30 * 60_000);
    await assert.rejects(text(content), /node n1 does not answer/);
  });

  it('send heartbeats while a backup runs, and interrupt it when the caller leaves', async () => {
    const begun = Promise.withResolvers<Call>();
    await serve({ 'backups.save': (_, given) => (begun.resolve(given), Promise.withResolvers<never>().promise) });
    const answered = send(EXCHANGES['backups.save'].request);
    const { signal } = await begun.promise;
    await clock.advance(15_000);
    const response = await answered;
    assert.deepEqual([response.statusCode, String(await once(response, 'data'))], [200, '\n']);
    response.destroy();
    await once(signal, 'abort');
  });
});
