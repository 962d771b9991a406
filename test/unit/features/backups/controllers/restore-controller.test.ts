import assert from 'node:assert/strict';
import { backupId, backupsIn, manifestTags, partTags, type Manifest } from '../../../../../src/api/backups/catalog.js';
import type { StoredObject } from '../../../../../src/api/backups/contents.js';
import { BACKUP_ANNOTATION, BackupError, BACKUPRESTORES } from '../../../../../src/api/backups/resources.js';
import {
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  SERVICEACCOUNTS,
  STORAGECLASSES,
} from '../../../../../src/api/resource.js';
import { PROJECTS } from '../../../../../src/api/skein/projects.js';
import { ANNOTATION, SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import type { BackupActions, OpenTarget } from '../../../../../src/features/backups/controllers/actions.js';
import { backupControllers } from '../../../../../src/features/backups/controllers/controllers.js';
import { harness, type Harness } from '../../../control/controllers/harness.js';

const CLAIMS = ['one', 'two'];
const BOUND = { [ANNOTATION.bindCompleted]: 'yes' };
const manifest: Manifest = {
  format: 1,
  id: backupId(0, 'x'),
  cluster: 'own',
  schedule: 'main',
  namespaces: ['ns'],
  volumes: CLAIMS.map((claim) => ({
    namespace: 'ns',
    claim,
    node: 'a',
    snapshot: '',
    file: claim,
    bytes: 0,
    sha256: '',
  })),
  problems: [],
};
const objects = CLAIMS.flatMap((name) => {
  const metadata = { namespace: 'ns', name, annotations: BOUND };
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: { volumeName: name, storageClassName: 'c' },
  };
  const spec = { claimRef: { namespace: 'ns', name }, csi: { driver: SKEIN_DRIVER } };
  return [
    { ...PERSISTENTVOLUMECLAIMS, object: claim },
    { ...PERSISTENTVOLUMES, object: { metadata: { name }, spec } },
  ];
});

describe('a restore', () => {
  let h: Harness;
  let loads: string[];
  let annotations: Record<string, string>;
  const bind = (name: string) =>
    h.client.patch(PERSISTENTVOLUMECLAIMS, 'ns', name, 'merge', {
      metadata: { annotations: BOUND },
      spec: { volumeName: name },
    });

  async function restore(load: (claim: string) => Promise<string | undefined>, more: readonly StoredObject[] = []) {
    const tags = [manifestTags(manifest), ...CLAIMS.map(() => partTags(manifest))];
    const target: Partial<OpenTarget> = {
      list: () => Promise.resolve(backupsIn(tags.map((one, at) => ({ id: String(at), tags: one })))),
      manifestOf: () => Promise.resolve(manifest),
      objectsOf: () => Promise.resolve([...objects, ...more]),
      loadVolume: ({ file }) => (loads.push(file), load(file)),
    };
    const spec = { target: { url: 's3:host/bucket', secretName: 's' }, namespace: 'ns' };
    h.client.seed(BACKUPRESTORES, { metadata: { name: 'r', annotations }, spec });
    await h.run(
      backupControllers(h, { clusterId: 'own', open: () => Promise.resolve(target) } as unknown as BackupActions),
    );
    await h.clock.advance(90_000);
    return h.client.all(BACKUPRESTORES)[0]?.status ?? {};
  }

  beforeEach(() => {
    [h, loads, annotations] = [harness(), [], {}];
    h.client.seed(NAMESPACES, { metadata: { name: 'ns' } });
    h.client.seed(STORAGECLASSES, { metadata: { name: 'c' }, provisioner: SKEIN_DRIVER });
    h.client.seed(NODES, { metadata: { name: 'a' }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
  });
  afterEach(() => h.stop());

  it('replaces nothing while an operation runs on a project of the namespace', async () => {
    annotations = { [BACKUP_ANNOTATION.replace]: 'true' };
    const operation = { id: 'a', command: 'rewind', user: 'ann', startedAt: '' } as const;
    const project = { metadata: { namespace: 'ns', name: 'shop' }, spec: { name: 'shop' } };
    h.client.seed(PROJECTS, { ...project, status: { phase: 'Busy', operation } });
    const { phase, message } = await restore(() => Promise.resolve(undefined));
    assert.deepEqual([phase, message, loads], [undefined, 'waiting for skein rewind of the project shop', []]);
    await h.client.updateStatus(PROJECTS, { ...project, status: { phase: 'Ready' } });
    await h.clock.advance(5_000);
    assert.notEqual(h.client.all(BACKUPRESTORES)[0]?.status?.phase, undefined);
    assert.equal(h.client.all(PROJECTS)[0]?.status?.operation?.command, 'restore');
  });

  for (const own of [undefined, [{ name: 'own' }]]) {
    it(`${own ? 'leaves a configured' : 'gives its settings to a blank'} default ServiceAccount`, async () => {
      const blank = { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { namespace: 'ns', name: 'default' } };
      const object = { ...blank, imagePullSecrets: [{ name: 'saved' }] };
      h.client.seed(SERVICEACCOUNTS, { ...blank, ...(own && { imagePullSecrets: own }) });
      await h.clock.advance(5_000);
      await restore(
        async (claim) => {
          await bind(claim);
        },
        [{ ...SERVICEACCOUNTS, object }],
      );
      assert.deepEqual(h.client.all(SERVICEACCOUNTS)[0]?.imagePullSecrets, own ?? object.imagePullSecrets);
    });
  }

  it('passes on how a volume differs from what was saved', async () => {
    const { phase, message, warnings } = await restore((claim) => bind(claim).then(() => 'a note'));
    assert.deepEqual(
      [phase, message, warnings],
      ['Completed', '2 of 2 volumes are restored', ['claim ns/one: a note', 'claim ns/two: a note']],
    );
  });

  it('restores the other claims and then fails if an archive is unusable, without trying that again', async () => {
    const { phase, message } = await restore(async (claim) => {
      if (claim === 'one') throw new BackupError('malformed', 'ERR_UNUSABLE_ARCHIVE');
      await bind(claim);
      return;
    });
    assert.deepEqual(
      [phase, message, loads],
      ['Failed', '1 of 2 volumes are restored; claim ns/one: malformed', CLAIMS],
    );
  });

  it('fails if its claims are deleted before they have their data', async () => {
    const { phase, message = '' } = await restore((claim) =>
      h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', claim).then(() => undefined),
    );
    assert.equal(phase, 'Failed');
    assert.match(message, /^0 of 2 volumes are restored; claim ns\/one: it was deleted/);
  });

  it('fails if everything exists already', async () => {
    for (const name of CLAIMS) h.client.seed(PERSISTENTVOLUMECLAIMS, { metadata: { namespace: 'ns', name } });
    const { phase, message = '', warnings } = await restore(() => assert.fail('nothing is to be loaded'));
    assert.deepEqual([phase, warnings?.length], ['Failed', 2]);
    assert.match(message, /^nothing was restored/);
  });
});
