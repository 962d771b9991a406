import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { KubeObject } from '../../../../src/api/object.js';
import { CUSTOMRESOURCEDEFINITIONS } from '../../../../src/api/resource.js';
import { seededRandom } from '../../../../src/base/random.js';
import { install, manifestOf, objectOf, REVISION, TEXT } from '../../../../src/features/federation/definitions.js';
import { DEFINITIONS as INVENTORY } from '../../../../src/features/federation/links/inventory.js';
import { PROTECTION_DEFINITION } from '../../../../src/features/federation/protection/definition.js';
import { DEFINITIONS as SERVICES } from '../../../../src/features/federation/services/resources.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

describe('the CustomResourceDefinitions of federation', () => {
  let client: MemoryClient;
  beforeEach(() => (client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) })));
  const withField = (name: string) => manifestOf({ ...SERVICES[0]!, spec: objectOf({ [name]: TEXT }) });
  const stored = () => client.all(CUSTOMRESOURCEDEFINITIONS)[0]!;

  it('are updated by a newer build, and not by an older one', async () => {
    await install(client, [withField('old')], 1);
    await install(client, [withField('new')], 2);
    assert.deepEqual(stored().spec, withField('new').spec);
    await install(client, [withField('old')], 1);
    assert.deepEqual(stored().spec, withField('new').spec);
  });

  it('are left alone if somebody else has installed them', async () => {
    await client.create(CUSTOMRESOURCEDEFINITIONS, withField('theirs'));
    await install(client, [withField('new')], 2);
    assert.deepEqual(stored().spec, withField('theirs').spec);
  });

  it('are left alone once somebody has applied others over them', async () => {
    await install(client, [withField('old')], 1);
    await client.update<KubeObject>(CUSTOMRESOURCEDEFINITIONS, { ...stored(), spec: withField('theirs').spec });
    await install(client, [withField('new')], 2);
    assert.deepEqual(stored().spec, withField('theirs').spec);
  });

  it('do not change without a new revision', () => {
    const all = JSON.stringify([PROTECTION_DEFINITION, ...[...SERVICES, ...INVENTORY].map(manifestOf)]);
    const digest = createHash('sha256').update(all).digest('hex').slice(0, 16);
    assert.deepEqual([REVISION, digest], [2, '3ea490dafd1092d2'], `raise REVISION, and note it here with ${digest}`);
  });
});
