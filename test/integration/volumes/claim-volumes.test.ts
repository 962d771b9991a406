/** PersistentVolumes that users make, from the pod's claim to a path on this machine. Of NFS only the command is seen. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { ANNOTATION } from '../../../src/api/storage/claims.js';
import type { PersistentVolumeSpec } from '../../../src/api/types/core-v1.js';
import { ClaimVolumes } from '../../../src/volumes/claims/claim-volumes.js';
import { ExclusiveVolumes } from '../../../src/volumes/claims/exclusive-volumes.js';
import { objectSource } from '../../../src/volumes/mounts/object-source.js';
import { PodVolumes } from '../../../src/volumes/mounts/pod-volumes.js';
import { hostPath } from '../../../src/volumes/mounts/host-path.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { claim, podWith, refersTo } from '../../unit/api/storage/objects.js';
import { harness } from '../../unit/control/controllers/harness.js';
import { withDevice } from './loop-device.js';

const GROUP = 4711;

(process.getuid?.() === 0 ? describe : describe.skip)('a PersistentVolume of a user (needs root)', () => {
  let directory: string;
  let path: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-claims-'));
    path = join(directory, 'data');
  });
  afterEach(async () => {
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true });
  });

  function mount(
    spec: PersistentVolumeSpec,
    { readOnly = false, command = systemCommand, inPod = false, ofClaim = {}, ofPod = {} } = {},
  ) {
    const { client } = harness();
    const { metadata } = client.seed(
      PERSISTENTVOLUMECLAIMS,
      claim('data', '1Gi', { volumeName: 'pv' }, { [ANNOTATION.bindCompleted]: 'yes', ...ofClaim }),
    );
    client.seed(PERSISTENTVOLUMES, { metadata: { name: 'pv' }, spec: { ...refersTo('data', metadata.uid), ...spec } });
    const unasked = () => assert.fail('nobody asks');
    const volumes = new ClaimVolumes({
      client,
      command,
      hostPath,
      pool: { find: unasked },
      acquire: unasked,
      endedAtMs: unasked,
    });
    const pod = {
      metadata: { ...podWith('pod').metadata, annotations: ofPod },
      spec: { containers: [], securityContext: { fsGroup: GROUP } },
    };
    if (inPod && spec.nfs) return volumes.mount(pod, { name: 'data', nfs: spec.nfs }, directory);
    return volumes.mount(pod, { name: 'data', persistentVolumeClaim: { claimName: 'data', readOnly } }, directory);
  }

  it('is kept from pods that run programs while its claim is being imported', async () => {
    const [spec, ofClaim] = [{ hostPath: { path, type: 'DirectoryOrCreate' as const } }, { 'skein.dev/import': '' }];
    await assert.rejects(mount(spec, { ofClaim }), /the import of its files has not finished/);
    assert.equal((await mount(spec, { ofClaim, ofPod: { 'skein.dev/inspect-image': 'true' } })).path, path);
  });

  it('of a hostPath is checked or made as its type says, and keeps its group', async () => {
    await assert.rejects(mount({ hostPath: { path, type: 'Directory' } }), /is not a directory/);
    assert.deepEqual(await mount({ hostPath: { path, type: 'DirectoryOrCreate' } }), {
      path,
      readOnly: false,
      isUnmanaged: true,
    });
    assert.notEqual((await stat(path)).gid, GROUP);
  });

  it('that is local must be there, and goes to the group of a pod that may write', async () => {
    await assert.rejects(mount({ local: { path } }), /is not a directory/);
    await mkdir(path);
    await writeFile(join(path, 'rows'), '');
    assert.deepEqual(await mount({ local: { path } }, { readOnly: true }), {
      path,
      readOnly: true,
      kubeletPath: 'kubernetes.io~local-volume/pv',
    });
    assert.notEqual((await stat(join(path, 'rows'))).gid, GROUP);
    await mount({ local: { path } });
    assert.equal((await stat(join(path, 'rows'))).gid, GROUP);
  });

  it('with volumeMode Block is a local device and nothing else', function () {
    return withDevice(this, directory, async (device) => {
      assert.equal((await mount({ volumeMode: 'Block', local: { path: device } })).path, device);
      await assert.rejects(mount({ volumeMode: 'Block', local: { path: directory } }), /is not a block device/);
      await assert.rejects(mount({ volumeMode: 'Block', hostPath: { path: device } }), /is not a block device/);
    });
  });

  it('with ReadWriteOncePod goes to one pod at a time, also after a restart of the agent', async () => {
    const { client } = harness();
    const spec = { volumeName: 'pv', accessModes: ['ReadWriteOncePod' as const] };
    client.seed(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', spec, { [ANNOTATION.bindCompleted]: 'yes' }));
    client.seed(PERSISTENTVOLUMES, { metadata: { name: 'pv' }, spec: { ...refersTo('data', ''), hostPath: { path } } });
    const unused = () => assert.fail('not used');
    const agent = () => {
      const exclusive = new ExclusiveVolumes(directory);
      const rest = { pool: { find: unused }, acquire: unused, endedAtMs: unused };
      const claims = new ClaimVolumes({ client, command: systemCommand, hostPath, exclusive, ...rest });
      const deps = { claims, objects: objectSource(client), tokens: { token: unused } };
      return new PodVolumes(deps, { root: directory, tmpfs: false });
    };
    const facts = { nodeName: 'a', hostIps: [], podIps: [], allocatable: {} };
    const start = (volumes: PodVolumes, name: string) => volumes.mount(podWith(name, 'data'), facts);
    const first = agent();
    const results = await Promise.allSettled([start(first, 'one'), start(first, 'two')]);
    assert.deepEqual(results.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
    const [winner, loser] = results[0].status === 'fulfilled' ? (['one', 'two'] as const) : (['two', 'one'] as const);
    await assert.rejects(start(agent(), loser), /ReadWriteOncePod access mode and is already in use by another pod/);
    await start(agent(), winner);
    await agent().free(`uid-${winner}`);
    await start(agent(), loser);
  });

  it('is not given for a claim that it is not bound to', async () => {
    await assert.rejects(mount({ hostPath: { path }, ...refersTo('other') }), /is bound to another claim/);
  });

  for (const [server, source] of [
    ['nas.example', 'nas.example:/export'],
    ['2001:db8::1', '[2001:db8::1]:/export'],
  ] as const) {
    it(`of NFS at ${server} is mounted once, with its options, or says why not`, async () => {
      const spec = { nfs: { server, path: '/export', readOnly: true }, mountOptions: ['hard'] };
      const refusing: Command = { run: async () => ({ code: 32, stdout: '', stderr: 'access denied' }) };
      await assert.rejects(mount(spec, { command: refusing }), /mount failed: .*access denied/);
      const target = join(directory, 'mount');
      const run: string[] = [];
      const command: Command = {
        run(program, args) {
          run.push([program, ...args].join(' '));
          return systemCommand.run('mount', ['-t', 'tmpfs', 'none', target]);
        },
      };
      await mount(spec, { command });
      assert.equal((await mount(spec, { command })).path, target);
      assert.deepEqual(run, [`mount -t nfs -o hard,ro -- ${source} ${target}`]);
      await unmountBelow(directory);
      assert.deepEqual(await mount(spec, { command, inPod: true }), { path: target, readOnly: true });
      assert.equal(run[1], `mount -t nfs -o ro -- ${source} ${target}`);
    });
  }
});
