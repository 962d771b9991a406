/** The volumes of two agents, a driver on each, the attach-detach controller and a process that has the volume. The API is in memory. Needs root. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createNodeVolumes } from '../../../src/volumes/node-volumes.js';
import {
  CSINODES,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  VOLUMEATTACHMENTS,
} from '../../../src/api/resource.js';
import { ANNOTATION } from '../../../src/api/storage/claims.js';
import { attachDetachController } from '../../../src/control/controllers/attachdetach/controller.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { VOLUME_FENCE_MS } from '../../../src/volumes/replicated/lease-plan.js';
import { waitsForFiles } from '../../contract/volumes/file-work.js';
import { intercepted } from '../../contract/volumes/intercepted-client.js';
import { claim, refersTo } from '../../unit/api/storage/objects.js';
import { harness } from '../../unit/control/controllers/harness.js';
import { eventually } from '../../support/eventually.js';
import { isFrozen } from '../../support/frozen.js';
import { clientAt } from '../../support/node-calls.js';
import { TestDriver } from './csi-driver.js';

const DRIVER = 'csi.example.org';
const VOLUME = { name: 'data', persistentVolumeClaim: { claimName: 'data' } };

(process.getuid?.() === 0 ? describe : describe.skip)('an attached ReadWriteOnce volume (needs root)', function () {
  this.timeout(60_000);
  const h = harness();
  const cleanUps: (() => unknown)[] = [];
  let directory: string;
  let cutOff: string | undefined;

  before(async () => {
    // gRPC holds deadlines against the machine's clock.
    await h.clock.step(Date.now() + 60_000 - h.clock.nowMs());
    directory = await mkdtemp(join(tmpdir(), 'skein-failover-'));
  });
  after(async () => {
    for (const cleanUp of cleanUps.reverse()) await cleanUp();
    await h.stop();
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  const attachments = () => h.client.all(VOLUMEATTACHMENTS);
  const places = () => [
    h.client.all(LEASES)[0]?.spec?.holderIdentity,
    ...attachments().map(({ spec }) => spec.nodeName),
  ];

  /** Lets time pass, and does what the driver's attacher does. */
  async function until(isSo: () => boolean): Promise<void> {
    for (let steps = 0; !isSo(); steps++) {
      assert.ok(steps < 2_000, `waited in vain for ${String(isSo)}`);
      assert.ok(attachments().length <= 1, 'attached twice');
      for (const one of attachments())
        if (!one.status?.attached)
          await h.client.updateStatus(VOLUMEATTACHMENTS, { ...one, status: { attached: true } });
      await h.clock.advance(100);
      do await sleep(10);
      while (waitsForFiles());
    }
  }

  async function machine(nodeName: string) {
    h.client.seed(NODES, { metadata: { name: nodeName } });
    const dataDir = join(directory, nodeName);
    const kubeletDir = join(dataDir, 'kubelet');
    const driver = new TestDriver({ name: DRIVER, kubeletDir, storage: join(directory, 'storage'), nodeId: nodeName });
    await driver.start();
    const client = intercepted(h.client, (_verb, _resource, _object, write) =>
      cutOff === nodeName ? Promise.reject(new Error('no majority')) : write(),
    );
    const agent = harness(1, client, h.clock);
    const calls = clientAt(() => assert.fail('nothing goes from node to node'));
    const { claims, services } = createNodeVolumes(
      { ...agent, nodes: agent.informers.of(NODES), calls, registeredPeers: () => undefined, hasMajority: () => true },
      { nodeName, dataDir, kubeletDir, volumeGigabytes: 0, volumeScrubDays: 0, volumeTrashDays: 7 },
    );
    cleanUps.push(
      () => driver.stop(),
      () => agent.stop(),
    );
    await agent.run(...services);
    await until(() => h.client.all(CSINODES).some(({ spec }) => spec.drivers[0]?.nodeID === nodeName));
    const pod = h.client.seed(PODS, {
      metadata: { namespace: 'ns', name: nodeName },
      spec: { nodeName, containers: [], volumes: [VOLUME] },
    });
    return {
      stop: () => agent.stop(),
      async mount(): Promise<string> {
        let isOver = false;
        const mounted = claims.mount(pod, VOLUME, dataDir).finally(() => (isOver = true));
        return (await Promise.all([mounted, until(() => isOver)]))[0].path;
      },
    };
  }

  it('goes to another machine by itself when its own is cut off, after the writer there is frozen', async () => {
    const { metadata } = h.client.seed(
      PERSISTENTVOLUMECLAIMS,
      claim('data', '1Gi', { volumeName: 'pv' }, { [ANNOTATION.bindCompleted]: 'yes' }),
    );
    h.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'pv' },
      spec: {
        ...refersTo('data', metadata.uid),
        accessModes: ['ReadWriteOnce'],
        csi: { driver: DRIVER, volumeHandle: 'disk' },
      },
    });
    await h.run(attachDetachController(h));
    const a = await machine('a');
    const script = 'mount --bind "$0" /mnt && echo rows >/mnt/rows && echo && exec sleep 60';
    const writer = spawn('unshare', ['--mount', 'sh', '-c', script, await a.mount()], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    cleanUps.push(() => writer.kill('SIGKILL'));
    await once(writer.stdout, 'data');
    const b = await machine('b');
    await assert.rejects(b.mount(), /Multi-Attach error .* node a holds it/);
    assert.equal(writer.signalCode, null);

    cutOff = 'a';
    await h.clock.advance(VOLUME_FENCE_MS + 500);
    await eventually('the freeze', 20_000, () => isFrozen(writer.pid));
    assert.deepEqual(places(), ['a', 'a']);
    // Both share this kernel: it would take the other's mounts for its own.
    await a.stop();
    assert.equal(await readFile(join(await b.mount(), 'rows'), 'utf8'), 'rows\n');
    assert.deepEqual(places(), ['b', 'b']);
    assert.ok(isFrozen(writer.pid));
  });
});
