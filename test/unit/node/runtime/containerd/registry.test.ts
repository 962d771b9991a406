import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { proxyFor } from '../../../../../src/node/runtime/containerd/registry/environment.js';
import { TlsContexts } from '../../../../../src/node/runtime/containerd/registry/tls-contexts.js';
import { Transport } from '../../../../../src/node/runtime/containerd/registry/transport.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('a download from a registry', () => {
  it('may take long while data comes, and times out when none does', async () => {
    let answer: ServerResponse | undefined;
    const server = createServer((_request, response) => {
      answer = response;
      response.write('a');
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    try {
      const clock = new ManualClock();
      const url = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
      const transport = new Transport(clock, { environment: {} }, new TlsContexts({}), new AbortController().signal);
      const tls = { authorities: [], client: undefined, skipVerify: false };
      const pieces = transport.body(
        await transport.send({ method: 'GET', url, tls, headers: {}, secrets: {} }),
        'host',
      );
      const next = async () => String((await pieces.next()).value);
      assert.equal(await next(), 'a');
      for (const text of ['b', 'c', 'd']) {
        const piece = next();
        await clock.advance(50_000);
        answer?.write(text);
        assert.equal(await piece, text);
      }
      const silent = assert.rejects(pieces.next(), /host: no data for 60 s/);
      await clock.advance(60_000);
      await silent;
    } finally {
      server.closeAllConnections();
      server.close();
    }
  });
});

describe('the proxy for a registry', () => {
  it('is skipped for loopback and for what NO_PROXY names', () => {
    const NO_PROXY = 'corp.test, .inner.test,*.star.test,port.test:5000,10.0.0.0/8,192.0.2.1,fd00::/8,10.0.0.0/99';
    const isProxied = (host: string) =>
      proxyFor(new URL(`https://${host}`), { HTTPS_PROXY: 'proxy.test:3128', NO_PROXY }) !== undefined;
    const direct = [
      'localhost',
      '127.0.0.2',
      'corp.test',
      'a.corp.test',
      'a.inner.test',
      'a.star.test',
      'port.test:5000',
      '10.1.2.3:5000',
      '192.0.2.1',
      '[fd00::1]',
    ];
    const proxied = ['notcorp.test', 'inner.test', 'port.test', '192.0.2.2', '[2001:db8::1]'];
    assert.deepEqual([...direct, ...proxied].filter(isProxied), proxied);
  });

  it('is refused without showing its password when it is not an HTTP proxy', () => {
    const environment = { https_proxy: 'socks5://me:secret@proxy.test' };
    assert.throws(() => proxyFor(new URL('https://registry.test'), environment), {
      message: "the agent's HTTPS_PROXY is not an http:// or https:// URL",
    });
  });
});
