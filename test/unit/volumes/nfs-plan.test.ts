import assert from 'node:assert/strict';
import type { Lease } from '../../../src/api/types/coordination-v1.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { Ganesha, reasonIn } from '../../../src/volumes/nfs/ganesha.js';
import { ganeshaConfig } from '../../../src/volumes/nfs/ganesha-config.js';
import { isOverdue, serverOf, shouldHandOver, shutsDownAlone } from '../../../src/volumes/nfs/plan.js';
import { onNode, volume } from '../api/storage/objects.js';

const replicated = volume(
  'v',
  '1Gi',
  {},
  { annotations: { 'volumes.skein.dev/copies': 'c,b,a', 'volumes.skein.dev/behind': 'b' } },
);
const nodes =
  ({ down = '', cordoned = '' } = {}) =>
  (name: string) =>
    /^[a-d]$/.test(name)
      ? {
          metadata: { name },
          spec: { unschedulable: cordoned.includes(name) },
          status: { conditions: [{ type: 'Ready', status: down.includes(name) ? 'Unknown' : 'True' }] },
        }
      : undefined;
const heldBy = (holderIdentity: string): Lease => ({ metadata: {}, spec: { holderIdentity } });
const leftBy = (name: string): Lease => ({ metadata: { annotations: { 'volumes.skein.dev/last-holder': name } } });

describe('the NFS server of a volume', () => {
  const server = (lease: Lease, state?: Parameters<typeof nodes>[0], self = 'd') =>
    serverOf({ volume: replicated, lease, nodeNamed: nodes(state), self });

  it('is its node if it has no copies, ready or not', () => {
    const local = volume('v', '1Gi', onNode('b'));
    assert.equal(serverOf({ volume: local, lease: undefined, nodeNamed: nodes({ down: 'b' }), self: 'a' }), 'b');
  });

  it('is the holder of the lease while that is ready, and the holder itself never doubts that', () => {
    assert.equal(server(heldBy('c'), { cordoned: 'c' }), 'c');
    assert.equal(server(heldBy('c'), { down: 'c' }, 'c'), 'c');
  });

  it('is an up-to-date copy when the holder is down, and a copy that is behind only if no other is left', () => {
    assert.equal(server(heldBy('a'), { down: 'a' }), 'c');
    assert.equal(server(heldBy('a'), { down: 'ac' }), 'b');
    assert.equal(server(heldBy('a'), { down: 'abc' }), undefined);
  });

  it('is the last holder of a free volume, unless that is cordoned and another is not', () => {
    assert.equal(server(leftBy('c')), 'c');
    assert.equal(server(leftBy('c'), { cordoned: 'c' }), 'a');
    assert.equal(server(leftBy('c'), { cordoned: 'ac' }), 'c');
  });

  it('hands over only when it is cordoned and an up-to-date copy can take the volume', () => {
    const handsOver = (state: Parameters<typeof nodes>[0]) =>
      shouldHandOver({ volume: replicated, nodeNamed: nodes(state), self: 'a' });
    assert.deepEqual([{}, { cordoned: 'a' }, { cordoned: 'ac' }, { cordoned: 'a', down: 'c' }].map(handsOver), [
      false,
      true,
      false,
      false,
    ]);
  });

  it('leaves a node that shuts down, and waits there only for clients that shut down too', () => {
    const conditions = [{ type: 'Ready', status: 'False', message: 'node is shutting down' }];
    const outcome = (leaving: string) => {
      const nodeNamed = (name: string) =>
        leaving.includes(name) ? { metadata: { name }, status: { conditions } } : nodes()(name);
      const all = ['a', 'b', 'c', 'd'].flatMap((name) => nodeNamed(name) ?? []);
      return [shouldHandOver({ volume: replicated, nodeNamed, self: 'a' }), shutsDownAlone(all, 'a')];
    };
    assert.deepEqual(['a', 'ad', 'abcd', 'c'].map(outcome), [
      [true, true],
      [true, false],
      [false, false],
      [false, false],
    ]);
  });

  it('is refused before version 4, and starts without CAP_SYS_RESOURCE from version 6 on', async () => {
    const command = { run: () => Promise.resolve({ code: 0, stdout: 'NFS-Ganesha Release = V3.5\n', stderr: '' }) };
    const server = new Ganesha({ clock: new ManualClock(), command }, 'v', '/nonexistent');
    await assert.rejects(server.serve('/nonexistent', 1), /3.5 is too old/);
    const allows = (major: number) =>
      ganeshaConfig({ volume: 'v', term: 1, directory: '/d', isRestart: false, major }).includes('Io_Flusher_Fail');
    assert.deepEqual([4, 6].map(allows), [false, true]);
  });

  it('says why it did not start, whatever follows in its log', () => {
    const line = (text: string) => `26/12/2026 23:40:41 : epoch 6b305079 : vm : nfs-ganesha-1[main] ${text}`;
    const backtrace = Array.from({ length: 20 }, () =>
      line('gsh_backtrace :NFS STARTUP :MAJ :/lib/libc.so.6(+0x29ca8)'),
    );
    const log = [
      line('main :MAIN :FATAL :Failed to set PR_SET_IO_FLUSHER'),
      line('thread :DBUS :CRIT :no'),
      ...backtrace,
    ];
    assert.equal(reasonIn(log.join('\n')), 'Failed to set PR_SET_IO_FLUSHER');
  });

  it('takes no path that would change its configuration', () => {
    for (const directory of ['/a"; Path = "/', '/a\nb', '/a\\'])
      assert.throws(() => ganeshaConfig({ volume: 'v', term: 1, directory, isRestart: false }), /cannot use/);
  });
});

describe('the waiting requests of a pod over NFS', () => {
  it('are given up only when it is gone, or was deleted and has had time to send them', () => {
    const deleted = { metadata: { deletionTimestamp: '1970-01-01T00:01:00Z' } };
    const verdicts = [isOverdue({ metadata: {} }, 1e12), isOverdue(deleted, 89_000), isOverdue(deleted, 91_000)];
    assert.deepEqual([...verdicts, isOverdue(undefined, 0)], [false, false, true, true]);
  });
});
