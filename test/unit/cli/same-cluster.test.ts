import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom, uuid } from '../../../src/base/random.js';
import { isSameCluster } from '../../../src/cli/same-cluster.js';
import { ClusterCa } from '../../../src/security/ca/authority.js';

const deps = { clock: systemClock, random: systemRandom };
const authority = async (id: string) => (await ClusterCa.create(deps, id)).certPem;
const entry = (name: string, server: string, ca?: string) => ({ name, server, ca });

describe('two kubeconfig entries', () => {
  it('are one cluster at any address and after a rotation', async () => {
    const id = uuid(systemRandom);
    const [before, after] = [await authority(id), await authority(`${id} 0badcafe`)];
    assert.ok(isSameCluster(entry('home', 'https://a', before), entry('home', 'https://b', after)));
    assert.ok(isSameCluster(entry('skein', 'https://a', before), entry('skein-0123abcd', 'https://a', after)));
  });

  it('are two clusters at one address if their authorities differ', async () => {
    for (const ids of [
      [uuid(systemRandom), uuid(systemRandom)],
      ['other', 'other'],
    ]) {
      const [one, other] = await Promise.all(ids.map(authority));
      assert.ok(!isSameCluster(entry('c', 'https://a', one), entry('c', 'https://a', other)));
    }
  });

  it("are two clusters if one may have been restored with the other's CA", async () => {
    const ca = await authority(uuid(systemRandom));
    assert.ok(!isSameCluster(entry('skein', 'https://a', ca), entry('skein', 'https://b', ca)));
    assert.ok(!isSameCluster(entry('skein-0123abcd', 'https://a', ca), entry('skein-4567abcd', 'https://a', ca)));
  });

  it('are told apart by their servers if one has no CA', () => {
    assert.ok(isSameCluster(entry('c', 'https://a'), entry('c', 'https://a', 'CA')));
    assert.ok(!isSameCluster(entry('c', 'https://a'), entry('c', 'https://b')));
  });
});
