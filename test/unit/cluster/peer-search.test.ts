import assert from 'node:assert/strict';
import { PeerSearch, type PeerSearchDeps } from '../../../src/cluster/peer-search.js';
import { silentLogger } from '../../../src/base/log.js';
import type { PeerId, PeerInfo } from '../../../src/p2p/transport.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const info = (id: string): PeerInfo => ({ id: id as PeerId, name: id, addresses: [] });

describe('the search for peers', () => {
  let clock: ManualClock;
  let connected: string[];
  let searching: boolean[];
  let told: { id?: string; addresses: readonly string[] }[];
  let search: PeerSearch;

  const begin = (extra: Partial<PeerSearchDeps> = {}) => {
    const transport = {
      self: info('a'),
      peers: () => connected.map(info),
      addAddresses: (peer: { id?: string; addresses: readonly string[] }) => told.push(peer),
      searchLink: (active: boolean) => {
        if (searching.at(-1) !== active) searching.push(active);
      },
    };
    const registered = () => ['a', 'b', 'c'].map((id) => ({ id, name: `node-${id}` }));
    const resolve = (name: string) => Promise.resolve(name === 'node-c' ? ['127.0.1.1', '10.0.0.3'] : []);
    search = new PeerSearch({ clock, log: silentLogger, transport, registered, resolve, ...extra }, 7443);
    return search.start();
  };
  beforeEach(() => {
    clock = new ManualClock();
    connected = ['b', 'c'];
    searching = [];
    told = [];
  });
  afterEach(() => search.stop());

  it('goes on while one is away, on the link and by name, and ends when all are there', async () => {
    await begin();
    await clock.advance(10_000);
    connected = ['b'];
    await clock.advance(2_000);
    assert.deepEqual(searching, [false], 'an agent may just start anew');
    await clock.advance(4_000);
    assert.deepEqual(searching, [false, true]);
    assert.deepEqual(told, [{ id: 'c', addresses: ['10.0.0.3:7443'] }]);
    connected = ['b', 'c'];
    await clock.advance(1_000);
    assert.deepEqual(searching, [false, true, false]);
  });

  it('stops without waiting for a resolver or a token, and drops what they answer then', async () => {
    const [names, peers] = [Promise.withResolvers<string[]>(), Promise.withResolvers<{ addresses: string[] }[]>()];
    const asked: string[] = [];
    const resolve = () => (asked.push('name'), names.promise);
    const askToken = () => (asked.push('token'), peers.promise);
    connected = [];
    await begin({ resolve, askToken });
    await clock.advance(6_000);
    assert.deepEqual(asked.toSorted(), ['name', 'token']);
    await search.stop();
    names.resolve(['10.0.0.2']);
    peers.resolve([{ addresses: ['10.9.0.2:7443'] }]);
    await clock.advance(1_000);
    assert.deepEqual(told, []);
  });

  it('asks the peers of a token only when nobody else is in reach, and again when that failed', async () => {
    let asked = 0;
    const askToken = () => {
      asked++;
      return asked === 1
        ? Promise.reject(new Error('nobody there'))
        : Promise.resolve([{ addresses: ['10.9.0.2:7443'] }]);
    };
    await begin({ askToken });
    connected = ['b'];
    await clock.advance(60_000);
    assert.equal(asked, 0);
    connected = [];
    await clock.advance(10_000);
    assert.equal(asked, 1);
    await clock.advance(30_000);
    assert.equal(asked, 2);
    assert.ok(told.some(({ id, addresses }) => id === undefined && addresses.includes('10.9.0.2:7443')));
  });
});
