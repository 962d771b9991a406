import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { systemClock } from '../../../src/base/clock.js';
import type { Stored } from '../../../src/api/object.js';
import type { Node } from '../../../src/api/types/core-v1.js';
import { LOGS_PATH, logsTarget, sendMergedLogs, type LogsDeps } from '../../../src/admin/logs-endpoint.js';
import { stored } from '../../support/stored.js';

const node = (name: string, ready = true) =>
  stored({
    metadata: { name },
    status: { conditions: [{ type: 'Ready', status: ready ? 'True' : 'Unknown' }] },
  } as Node);
const line = (second: number, source: string) =>
  `2026-01-01T00:00:0${second}.000000000Z default/${source}/c line ${second}\n`;

describe('the logs of many pods from one peer', () => {
  let open: LogsDeps['open'];
  let nodes: Stored<Node>[];
  let url: string;
  const server = createServer((request, response) => {
    const asked = new URL(request.url ?? '', 'http://peer');
    const deps = { clock: systemClock, nodes: () => nodes, open: (...args: Parameters<typeof open>) => open(...args) };
    sendMergedLogs(deps, asked, response).catch((error: Error) => fail(response, error));
  });
  const fail = (response: ServerResponse, { message }: Error) =>
    response.headersSent ? response.destroy() : response.writeHead(400).end(message);
  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${LOGS_PATH}`;
  });
  after(() => {
    server.closeAllConnections();
    server.close();
  });

  async function* pieces(...texts: string[]) {
    for (const text of texts) yield Buffer.from(text);
    await Promise.resolve();
  }

  it('merges what nodes tell, whatever the pieces are, and says whose lines are missing', async () => {
    nodes = [node('n1'), node('n2'), node('n3', false), node('n4')];
    const asked: string[] = [];
    open = (name, path) => {
      asked.push(path);
      if (name === 'n4') return Promise.reject(new Error('refused'));
      const [first, third] = [line(1, 'a'), line(3, 'a')];
      return Promise.resolve(name === 'n1' ? pieces(first + third.slice(0, 9), third.slice(9)) : pieces(line(2, 'b')));
    };
    const text = await (await fetch(`${url}?labelSelector=app%3Dx`)).text();
    const lines = text.trim().split('\n');
    assert.deepEqual(
      lines.slice(0, 2).map((one) => one.replace(/^\S+ /, '')),
      ['!n3 the node is not ready', '!n4 refused'],
    );
    assert.equal(`${lines.slice(2).join('\n')}\n`, line(1, 'a') + line(2, 'b') + line(3, 'a'));
    assert.equal(asked[0], '/podLogs?labelSelector=app%3Dx');
    assert.equal(
      await (await fetch(`${url}?tailLines=1`)).text().then((all) => all.split('\n').at(-2)),
      line(3, 'a').trim(),
    );
    assert.equal((await fetch(`${url}?labelSelector=a%3D%3D%3Db`)).status, 400);
  });

  it('goes on with what nodes say, and lets go of them with the client', async () => {
    nodes = [node('n1'), node('n2')];
    let say: (text: string) => void = () => undefined;
    let released = 0;
    open = async function (name, _path, signal) {
      await Promise.resolve();
      signal.addEventListener('abort', () => released++);
      return (async function* () {
        yield Buffer.from(`${line(name === 'n1' ? 2 : 1, name)}\n`);
        if (name === 'n2') return;
        yield Buffer.from(await new Promise<string>((resolve) => (say = resolve)));
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
      })();
    };
    const client = new AbortController();
    const answer = await fetch(`${url}?follow=true`, { signal: client.signal });
    let text = '';
    const reader = (answer.body as ReadableStream<Uint8Array>).getReader();
    const until = async (expected: string) => {
      while (!text.endsWith(expected)) text += Buffer.from((await reader.read()).value ?? []).toString();
    };
    await until(line(1, 'n2') + line(2, 'n1'));
    say(line(3, 'n1'));
    await until(line(3, 'n1'));
    client.abort();
    while (released < 2) await systemClock.sleep(5);
  });

  it('asks for nothing from before the namespace was created', async () => {
    const asked: (string | null)[] = [];
    const deps: LogsDeps = {
      clock: systemClock,
      nodes: () => [node('n1')],
      open: (_name, path) => {
        asked.push(new URL(path, 'http://node').searchParams.get('sinceTime'));
        return Promise.resolve(pieces());
      },
    };
    const start = { atMs: Date.UTC(2026, 0, 2) };
    const bounded = createServer((request, response) => {
      void sendMergedLogs(deps, new URL(request.url ?? '', 'http://peer'), response, start);
    });
    await once(bounded.listen(0, '127.0.0.1'), 'listening');
    for (const since of ['', '2026-01-01T00:00:00Z', '2026-01-03T00:00:00Z']) {
      await (await fetch(`http://127.0.0.1:${(bounded.address() as AddressInfo).port}/?sinceTime=${since}`)).text();
    }
    bounded.close().closeAllConnections();
    assert.deepEqual(asked, ['2026-01-02T00:00:00.000Z', '2026-01-02T00:00:00.000Z', '2026-01-03T00:00:00Z']);
  });

  it('is for those who may read the logs of all pods there', () => {
    const target = logsTarget(new URL(`http://x${LOGS_PATH}?namespace=web`)).path;
    assert.deepEqual([target.resource, target.subresource, target.namespace, target.name], ['pods', 'log', 'web', '']);
  });
});
