/** The page's way to the cluster while peers die, hang and come back. */
import assert from 'node:assert/strict';
import { ManualClock } from '../../simulator/manual-clock.js';
import { Api } from '../../../src/ui/net/api.js';
import type { Discovery } from '../../../src/ui/net/discovery.js';
import { Manifests } from '../../../src/ui/net/manifests.js';
import { LostAnswer, PeerConnection } from '../../../src/ui/net/peer-connection.js';

const PEERS = ['a', 'b'].map((name) => ({ name, url: `https://${name}:6443` }));

type Answer = (path: string, init: RequestInit) => Response | Promise<Response>;

/** Peers that answer as told, until they are dead or hang. */
function network(answer: Answer) {
  const dead = new Set<string>();
  const hanging = new Set<string>();
  const clock = new ManualClock();
  const asked: string[] = [];
  const answerOf = async (address: string, init: RequestInit = {}): Promise<Response> => {
    const { hostname, pathname, search } = new URL(address);
    asked.push(`${init.method ?? 'GET'} ${hostname}${pathname}`);
    if (dead.has(hostname)) throw new TypeError('Failed to fetch');
    if (hanging.has(hostname))
      return new Promise((_, reject) => init.signal?.addEventListener('abort', () => reject(new Error('aborted'))));
    if (pathname === '/ui/peers') return Response.json({ self: hostname, peers: PEERS });
    return answer(pathname + search, init);
  };
  const link = new PeerConnection({ clock, fetch: answerOf as typeof fetch, origin: 'https://a:6443' });
  return { dead, hanging, clock, asked, link };
}

describe('the way of a page to its cluster', () => {
  it('leads to another peer when its own dies; what only reads is asked there', async () => {
    const { dead, link } = network(() => new Response('pods'));
    await link.find();
    dead.add('a');
    assert.equal(await (await link.request('/api/v1/pods')).text(), 'pods');
    assert.equal(link.current.value.name, 'b');
    assert.equal(link.silentSinceMs.value, undefined);
  });

  it('never sends a change twice whose answer was lost', async () => {
    const { dead, link, asked } = network(() => new Response('done'));
    await link.find();
    dead.add('a');
    await assert.rejects(link.request('/api/v1/pods', { method: 'POST' }), LostAnswer);
    assert.deepEqual(
      asked.filter((one) => one.startsWith('POST')),
      ['POST a/api/v1/pods'],
    );
    assert.equal(link.current.value.name, 'b');
  });

  it('leaves a peer that hangs, and says so when none answers', async () => {
    const { hanging, clock, link } = network(() => new Response(''));
    link.start();
    await clock.advance(0);
    hanging.add('a');
    await clock.advance(7_000);
    assert.equal(link.current.value.name, 'b');
    hanging.add('b');
    await clock.advance(20_000);
    assert.notEqual(link.silentSinceMs.value, undefined);
    hanging.delete('a');
    await clock.advance(20_000);
    assert.equal(link.silentSinceMs.value, undefined);
    assert.equal(link.current.value.name, 'a');
  });
});

describe('a change of a whole object', () => {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'shelf', uid: 'u' }, data: { tea: 'green' } };
  const kind = { group: '', version: 'v1', resource: 'configmaps', kind: 'ConfigMap', namespaced: true };
  const discovery = { find: () => Promise.resolve(kind) } as unknown as Discovery;
  const storage = { getItem: () => 't', setItem: () => undefined, removeItem: () => undefined };
  const conflict = Response.json.bind(
    undefined,
    { code: 409, reason: 'Conflict', message: 'modified' },
    { status: 409 },
  );

  /** A server that has this object, and takes what is based on it. */
  function server(live: Record<string, unknown>) {
    const state = { live: { ...object, ...live }, resourceVersion: 1 };
    const { link } = network((path, { method = 'GET', body }) => {
      const now = { ...state.live, metadata: { ...object.metadata, resourceVersion: String(state.resourceVersion) } };
      if (method === 'GET') return Response.json(now);
      const sent = JSON.parse(body as string) as typeof now;
      if (sent.metadata.resourceVersion !== now.metadata.resourceVersion) return conflict();
      if (!path.includes('dryRun')) state.live = sent;
      return Response.json(sent);
    });
    return { state, manifests: new Manifests({ api: new Api(link, storage), discovery }) };
  }

  it('goes through although its status has moved since it was shown', async () => {
    const { state, manifests } = server({ data: { tea: 'black' } });
    const { steps } = await manifests.rehearse([object], 'default', false);
    state.live = { ...state.live, status: { busy: true } } as typeof state.live;
    state.resourceVersion++;
    await manifests.apply(steps, true);
    assert.deepEqual(state.live.data, { tea: 'green' });
  });

  it('is refused when somebody else has changed it since', async () => {
    const { state, manifests } = server({ data: { tea: 'black' } });
    const { steps } = await manifests.rehearse([object], 'default', false);
    state.live = { ...state.live, data: { tea: 'white' } };
    state.resourceVersion++;
    await assert.rejects(manifests.apply(steps, true), /someone else has changed it/);
    assert.deepEqual(state.live.data, { tea: 'white' });
  });
});
