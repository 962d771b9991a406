import assert from 'node:assert/strict';
import type { PersistentVolume } from '../../../../../src/api/types/core-v1.js';
import type { VolumeAttachment } from '../../../../../src/api/types/storage-v1.js';
import { planAttachments } from '../../../../../src/control/controllers/attachdetach/plan.js';
import { stored } from '../../../../support/stored.js';

const volume = (mode: 'ReadWriteOnce' | 'ReadWriteMany'): PersistentVolume => ({
  metadata: { name: 'v' },
  spec: { accessModes: [mode], csi: { driver: 'd', volumeHandle: 'h' } },
});
const at = (nodeName: string) =>
  stored<VolumeAttachment>({
    metadata: { name: `at-${nodeName}` },
    spec: { attacher: 'd', nodeName, source: { persistentVolumeName: 'v' } },
  });

describe('attachments of a volume', () => {
  const cases: {
    name: string;
    mode?: 'ReadWriteMany';
    users: string[];
    present: string[];
    holder?: string;
    attach?: string[];
    detach?: string[];
    blocked?: string[];
  }[] = [
    { name: 'made where pods have it', users: ['a'], present: [], attach: ['a'] },
    { name: 'left alone when all is as it should be', users: ['a'], present: ['a'] },
    { name: 'deleted where none has it', users: [], present: ['a'], detach: ['a'] },
    { name: 'kept while a lost machine may still write', users: ['b'], present: ['a'], holder: 'a', blocked: ['b'] },
    { name: 'moved once another may write', users: ['b'], present: ['a'], holder: 'b', detach: ['a'], blocked: ['b'] },
    {
      name: 'moved to the writer from a node that only waits',
      users: ['a', 'b'],
      present: ['a'],
      holder: 'b',
      detach: ['a'],
      blocked: ['b'],
    },
    { name: 'one at a time, the writer first', users: ['a', 'b'], present: [], holder: 'b', attach: ['b'] },
    {
      name: 'several where the volume allows it',
      mode: 'ReadWriteMany',
      users: ['a', 'b'],
      present: ['a'],
      attach: ['b'],
    },
  ];
  for (const {
    name,
    mode = 'ReadWriteOnce',
    users,
    present,
    holder = '',
    attach = [],
    detach = [],
    blocked = [],
  } of cases) {
    it(`are ${name}`, () => {
      const plan = planAttachments(volume(mode), new Set(users), present.map(at), holder);
      assert.deepEqual(plan.attach, attach);
      assert.deepEqual(
        plan.detach.map(({ spec }) => spec.nodeName),
        detach,
      );
      assert.deepEqual(
        plan.blocked.map(({ node }) => node),
        blocked,
      );
    });
  }
});
