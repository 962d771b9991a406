import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { attempt, TIMEOUT_MS } from '../../../../src/features/alerts/delivery/notifier.js';
import { testMessage } from '../../../../src/features/alerts/delivery/message.js';
import { networkTransport } from '../../../../src/features/alerts/delivery/transport.js';
import { parseReceiver } from '../../../../src/api/alerts/receiver.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { webhookServer, type WebhookServer } from '../../../support/alert-servers.js';
import { eventually } from '../../../support/eventually.js';

describe('the transport of alerts', function () {
  this.timeout(30_000);
  const clock = new ManualClock();
  let server: WebhookServer;
  const send = async (type: string, url: string) => {
    const mail = type === 'smtp' ? { from: 'a@example.org', to: 'b@example.org' } : {};
    const message = testMessage({ nodeName: 'a', clusterId: 'test' }, 0);
    return attempt({ clock, transport: networkTransport }, parseReceiver('r', { type, url, ...mail }), message);
  };

  beforeEach(async () => {
    server = await webhookServer((response, { path }) => {
      if (path === '/moved') response.writeHead(307, { location: '/elsewhere' }).end();
      else if (path === '/busy') response.writeHead(429, { 'retry-after': '7' }).end('no /busy for you');
      else if (path === '/endless') response.write('and so on');
      else if (path === '/upgrade') response.writeHead(101, { connection: 'upgrade', upgrade: 'x' }).end();
      else if (path === '/unknown') response.end('OK (not found)');
      else response.end();
    });
  });
  afterEach(() => server.close());

  it("posts JSON with the URL's login, and gets a heartbeat", async () => {
    const withLogin = server.url.replace('//', '//me:p%40ss@');
    for (const type of ['slack', 'discord', 'ntfy', 'heartbeat'])
      assert.equal(await send(type, `${withLogin}/in/${type}?k=v`), undefined);
    assert.deepEqual(
      server.requests.map(({ method, path, body }) => `${method} ${path} ${Object.keys(JSON.parse(body || '{}'))[0]}`),
      [
        'POST /in/slack?k=v text',
        'POST /in/discord?k=v&wait=true content',
        'POST /in/?k=v topic',
        'GET /in/heartbeat?k=v undefined',
      ],
    );
    assert.equal(server.requests[0]?.headers.authorization, `Basic ${btoa('me:p@ss')}`);
  });

  it('fails a heartbeat for a check that the monitor does not know', async () => {
    assert.equal((await send('heartbeat', `${server.url}/unknown`))?.message, 'the monitor does not know this check');
    assert.equal(await send('heartbeat', `${server.url}/endless`), undefined);
  });

  it('keeps notices from holding the incident of their group open', async () => {
    const receiver = parseReceiver('r', { type: 'webhook', url: server.url });
    for (const atMs of [0, 1]) {
      const notice = testMessage({ nodeName: 'a', clusterId: 'test' }, atMs);
      const ended = notice.items.map((item) => ({ ...item, isNotice: false, status: 'resolved' as const }));
      await attempt({ clock, transport: networkTransport }, receiver, {
        ...notice,
        items: [...notice.items, ...ended],
      });
    }
    const bodies = server.requests.map(({ body }) => JSON.parse(body) as { status: string; groupKey: string });
    assert.deepEqual(
      bodies.map(({ status }) => status),
      ['firing', 'resolved', 'firing', 'resolved'],
    );
    assert.equal(new Set(bodies.map(({ groupKey }) => groupKey)).size, 3);
    assert.equal(bodies[1]?.groupKey, '{}:{cluster_id="test",group="test"}');
  });

  it("greets a mail server with the sender's domain", async () => {
    let greeting = '';
    const relay = createServer((socket) => {
      socket.on('error', () => undefined).write('220 relay\r\n');
      socket.once('data', (line) => {
        greeting = line.toString();
        socket.destroy();
      });
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    await send('smtp', `smtp://127.0.0.1:${(relay.address() as AddressInfo).port}`);
    relay.close();
    assert.equal(greeting, 'EHLO example.org\r\n');
  });

  it('follows no redirect', async () => {
    const failure = await send('webhook', `${server.url}/moved`);
    assert.deepEqual(
      [failure?.message, server.requests.length],
      ['it answered HTTP 307; redirects are not followed', 1],
    );
  });

  it('quotes nothing of an answer, and waits for no body', async () => {
    const failure = await send('webhook', `${server.url}/busy`);
    assert.deepEqual([failure?.message, failure?.more], ['it answered HTTP 429', { retryAfterMs: 7_000 }]);
    assert.equal(await send('webhook', `${server.url}/endless`), undefined);
    assert.ok(await send('webhook', `${server.url}/upgrade`));
  });

  for (const [type, scheme] of [
    ['webhook', 'http'],
    ['webhook', 'https'],
    ['smtp', 'smtp'],
    ['smtp', 'smtps'],
  ] as const) {
    it(`closes the connection to a silent ${scheme} server at the deadline, and names no secret`, async () => {
      const sockets: Socket[] = [];
      const silent = createServer((socket) => void sockets.push(socket.on('error', () => undefined).resume()));
      await once(silent.listen(0, '127.0.0.1'), 'listening');
      const url = `${scheme}://me:secret@127.0.0.1:${(silent.address() as AddressInfo).port}`;
      const sending = send(type, url);
      await eventually('the connection', 20_000, () => sockets.length === 1);
      await clock.advance(TIMEOUT_MS);
      assert.equal((await sending)?.message, 'it did not answer in 15 s');
      await once(silent.close(), 'close');
      assert.equal((await send(type, url))?.message, 'the connection was refused (ECONNREFUSED)');
    });
  }
});
