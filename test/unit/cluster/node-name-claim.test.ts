import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { endPods } from '../../../src/node/runtime/leftover-pods.js';
import { loadConfig } from '../../../src/agent/config-loader.js';
import { enrol } from '../../../src/cluster/joining/enrolment.js';
import { NAME_TAKEN_FILE, NodeNameClaim } from '../../../src/cluster/node-name-claim.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { systemRandom } from '../../../src/base/random.js';
import { FakeRuntime } from '../../../src/node/runtime/fake/fake-runtime.js';
import type { ContainerConfig, SandboxConfig } from '../../../src/node/runtime/runtime.js';
import { verifyHello, membershipHello } from '../../../src/security/ca/founding.js';
import { foundedRegistry, type PeerRegistry } from '../../../src/store/replication/peer-registry.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const peers = (...list: [id: string, name: string][]) =>
  foundedRegistry(
    list.map(([id, name]) => ({ id, name })),
    { n: 1, leader: 'b' },
  );

describe('two machines of one name', () => {
  let dataDir: string;
  let clock: ManualClock;
  let seat: NodeNameClaim;
  let registry: PeerRegistry;
  let story: string[];

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-seat-'));
    clock = new ManualClock();
    story = [];
  });
  afterEach(async () => {
    await seat.stop();
    await rm(dataDir, { recursive: true, force: true });
  });

  const begin = async (isCurrent = () => true) => {
    const note = (what: string) => () => {
      story.push(what);
      return Promise.resolve();
    };
    const node = {
      name: 'node',
      start: note('starts'),
      stop: note('stops'),
      shutDown: () => Promise.resolve(),
      importImage: () => Promise.resolve(['x']),
    };
    seat = new NodeNameClaim(
      {
        clock,
        log: { ...silentLogger, error: (message) => story.push(message) },
        registry: () => registry,
        isCurrent,
        create: () => Promise.resolve(node),
        endPods: note('its pods end'),
        tell: (displaced) => story.push(displaced ? 'stands for no node' : 'is a node'),
      },
      { id: 'a', name: 'box' },
      dataDir,
    );
    const started = seat.start();
    await clock.advance(10_000);
    await started;
  };
  /** What it notes goes to disk, which takes its time. */
  const tells = async (expected: readonly string[], from = 0) => {
    const until = Date.now() + 10_000;
    while (story.length < from + expected.length && Date.now() < until) await new Promise(setImmediate);
    assert.deepEqual(story.slice(from), expected);
  };
  const look = async () => {
    await clock.advance(1_000);
    // What it notes goes to disk.
    await new Promise((resolve) => setTimeout(resolve, 50));
    story.length = 0;
    await clock.advance(1_000);
    await new Promise((resolve) => setTimeout(resolve, 50));
  };

  it('one acts; the other says why not, and does when the first is removed', async () => {
    registry = { ...peers(['a', 'box'], ['b', 'box']), displaced: ['a'] };
    await begin();
    const why =
      'another machine of this cluster is the node "box": start this one with another --name, or remove the other ' +
      '(skein peer remove b)';
    assert.deepEqual(story, [why, 'stands for no node', 'its pods end']);
    await assert.rejects(seat.importImage(Readable.from([])), /is the node "box"/);
    await look();
    assert.deepEqual(story, [], 'said once');
    registry = peers(['a', 'box']);
    await clock.advance(1_000);
    await tells(['starts', 'is a node']);
    assert.deepEqual(await seat.importImage(Readable.from([])), ['x']);
  });

  it('who learns of the other while it acts leaves', async () => {
    registry = peers(['a', 'box'], ['c', 'other']);
    await begin();
    assert.deepEqual(story, ['starts', 'is a node']);
    story.length = 0;
    registry = { ...peers(['a', 'box'], ['b', 'box']), displaced: ['a'] };
    await clock.advance(1_000);
    await tells(['stands for no node', 'stops', 'its pods end'], 1);
  });

  it('waits for what the others know, and goes on alone when nobody comes', async () => {
    registry = peers(['a', 'box'], ['c', 'other']);
    const began = clock.monotonicMs();
    await begin(() => clock.monotonicMs() - began >= 2_000 && story.push('is current') > 0);
    assert.deepEqual(story, ['is current', 'starts', 'is a node']);
    await seat.stop();
    story.length = 0;
    await begin(() => false);
    assert.deepEqual(story, ['starts', 'is a node']);
  });

  it('takes another name at its next start, only if its own was taken', async () => {
    registry = { ...peers(['a', 'box'], ['b', 'box']), displaced: ['a'] };
    const deps = { clock: new ManualClock(Date.now()), random: systemRandom, log: silentLogger };
    const start = async (name: string) =>
      (await enrol(deps, loadConfig({ name, dataDir }, {}, undefined), { addresses: [], dnsNames: [] })).identity;
    const first = await start('box');
    assert.equal((await start('shelf')).nodeName, 'box', 'a host name may change');
    await begin();
    assert.ok(existsSync(join(dataDir, NAME_TAKEN_FILE)));
    const renamed = await start('shelf');
    assert.deepEqual([renamed.nodeName, renamed.peerId, renamed.clusterId], ['shelf', first.peerId, first.clusterId]);
    const verdict = verifyHello(first, first.peerId, membershipHello(renamed, []));
    assert.ok(verdict.ok && verdict.nodeName === 'shelf');
    assert.equal((await start('third')).nodeName, 'shelf');
  });
});

describe('pods of a machine that is no node any more', () => {
  it('end, and leave nothing behind', async () => {
    const runtime = new FakeRuntime(
      { clock: systemClock, random: systemRandom },
      { images: ['busybox'], programs: () => ({ stopExitCode: 0 }) },
    );
    await runtime.start();
    const pod = { namespace: 'default', name: 'web', uid: 'uid-1' };
    const sandbox = await runtime.runSandbox({ ...pod, attempt: 0, annotations: {} } as unknown as SandboxConfig);
    const config = {
      pod,
      sandboxId: sandbox.id,
      name: 'main',
      attempt: 0,
      image: 'busybox',
      groups: [],
      labels: {},
      annotations: {},
    };
    const id = await runtime.createContainer(config as unknown as ContainerConfig);
    await runtime.startContainer(id);
    assert.equal((await runtime.list()).containers[0]?.state, 'running');
    await endPods(runtime);
    assert.deepEqual(await runtime.list(), { sandboxes: [], containers: [] });
  });
});
