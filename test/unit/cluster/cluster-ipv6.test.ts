import assert from 'node:assert/strict';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { ClusterIpv6Setting, privatePrefix } from '../../../src/cluster/cluster-ipv6.js';
import { isClusterPrefix } from '../../../src/api/skein/cluster-ipv6.js';
import { CONFIGMAPS } from '../../../src/api/resource.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

describe('the setting that gives a cluster IPv6', () => {
  const cluster = () => {
    const clock = new ManualClock();
    const client = new MemoryClient({ clock, random: seededRandom(1) });
    const warnings: string[] = [];
    const quiet = () => undefined;
    const log = { debug: quiet, info: quiet, error: quiet, warn: (text: string) => void warnings.push(text) };
    const start = async (prefix?: string) => {
      const setting = new ClusterIpv6Setting(
        { client, clock, log: { ...log, child: () => log } as never, metrics: noMetrics },
        { prefix, clusterId: 'c1' },
      );
      await setting.start();
      await clock.advance(1_000);
      return setting;
    };
    return { client, clock, warnings, start };
  };

  it('on one peer is enough for all, and the first stays', async () => {
    const { start, warnings } = cluster();
    const plain = await start();
    let changes = 0;
    plain.onChange(() => (changes += 1));
    assert.equal(plain.current, undefined);
    const first = await start('fd00:1::/48');
    const other = await start('fd00:2::/48');
    assert.deepEqual(
      [plain, first, other].map(({ current }) => current?.prefix),
      Array(3).fill('fd00:1::/48'),
    );
    assert.equal(changes, 1);
    assert.deepEqual(warnings, ['the cluster keeps the IPv6 prefix that it has']);
    for (const setting of [plain, first, other]) await setting.stop();
  });

  it('comes back when somebody deletes it, for pods have addresses of it', async () => {
    const { start, client, clock } = cluster();
    const setting = await start('auto');
    assert.equal(setting.current?.prefix, privatePrefix('c1'));
    await client.delete(CONFIGMAPS, 'kube-system', 'skein-ipv6');
    await clock.advance(1_000);
    const map = await client.get(CONFIGMAPS, 'kube-system', 'skein-ipv6');
    assert.deepEqual((map as { data?: unknown }).data, { prefix: privatePrefix('c1') });
    await setting.stop();
  });

  it('makes private prefixes of its own for each cluster', () => {
    const [a, b] = ['c1', 'c2'].map(privatePrefix) as [string, string];
    assert.notEqual(a, b);
    assert(isClusterPrefix(a) && a.startsWith('fd'), a);
  });
});
