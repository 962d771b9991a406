/** Real agents whose store loses one Namespace to a flipped bit. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { FRAME_RANGE } from '../../../src/store/replication/frame-log.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { skein } from '../../unit/cli/terminal.js';

describe('a salvaged store', function () {
  this.timeout(240_000);
  let dir: string;
  let agents: LocalAgent[];
  let damaged: LocalAgent;
  const cli = (...args: string[]) => skein([...args, '--data-dir', damaged.dataDir]);
  const secrets = async () => (await cli('get', 'secrets', '-n', 'shop', '-o', 'name')).out;

  async function startAndDamage(peers: number): Promise<void> {
    dir = await mkdtemp(join(tmpdir(), 'skein-salvage-'));
    agents = await localAgents(peers, dir);
    damaged = agents.at(-1)!;
    await startTogether(MAIN, agents);
    const api = await damaged.open();
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'shop' } });
    await api.call('POST', '/api/v1/namespaces/shop/secrets', {
      metadata: { name: 'password' },
      stringData: { a: 'b' },
    });
    for (const agent of agents) await agent.stop();
    const disk = new LevelDisk(join(damaged.dataDir, 'store'));
    await disk.open();
    const key = 'o//namespaces//shop';
    const value = Uint8Array.from((await disk.get(key))!);
    value[value.length >> 1]! ^= 1;
    await disk.write([{ type: 'put', key, value }], { sync: true });
    // An older cluster's log no longer has the creation.
    for await (const [frame] of disk.scan(...FRAME_RANGE))
      await disk.write([{ type: 'del', key: frame }], { sync: false });
    await disk.close();
    await damaged.start(MAIN, '--log-level', 'debug');
  }

  const logs = (text: string) => eventually(text, 90_000, async () => (await damaged.log).includes(text));
  const DEFERRED = 'deleting secrets waits for `skein store confirm`';

  afterEach(async () => {
    for (const agent of agents) await agent.kill();
    await rm(dir, { recursive: true, force: true });
  });

  it('collects nothing until the administrator confirms it', async () => {
    await startAndDamage(1);
    await logs(DEFERRED);
    await damaged.ready(1);
    const asked = await cli('store', 'confirm');
    assert.equal(asked.code, 1);
    assert.match(asked.err, /^Namespace shop +\d+$/m);
    assert.equal(await secrets(), 'secret/password\n');
    assert.equal((await cli('store', 'confirm', '--yes')).code, 0);
    await eventually('the collection', 90_000, async () => (await secrets()) === '');
  });

  it('serves without the other peer, has no majority, and gets the lost objects back from that peer', async () => {
    await startAndDamage(2);
    await logs('skein store salvage');
    assert.match((await cli('store', 'salvage')).err, /stop its agent first/);
    await damaged.kill();
    assert.match((await cli('store', 'salvage')).out, /^\d+ objects salvaged/);
    assert.match((await cli('store', 'salvage')).err, /salvaged already/);
    await damaged.start(MAIN, '--log-level', 'debug');
    await damaged.ready(1);
    await logs(DEFERRED);
    assert.equal((await damaged.status()).majority.held, false);
    await agents[0]!.start(MAIN);
    await damaged.ready(2);
    assert.equal((await cli('get', 'ns', 'shop')).code, 0);
    assert.equal((await cli('store', 'confirm')).out, 'confirmed; garbage collection resumes\n');
    assert.equal(await secrets(), 'secret/password\n');
  });
});
