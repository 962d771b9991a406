import assert from 'node:assert/strict';
import { BACKUPSCHEDULES } from '../../../../src/api/backups/resources.js';
import { GATEWAYS } from '../../../../src/api/gateway/resources.js';
import {
  EVENTS,
  INGRESSES,
  JOBS,
  LEASES,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  SECRETS,
  SERVICES,
} from '../../../../src/api/resource.js';
import { BEHIND, COPIES, NEARLY_FULL, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import { rfc3339 } from '../../../../src/base/clock.js';
import { certificateValid } from './certificate.js';
import { CRASHING, HOUR_MS, MINUTE_MS, RUNNING, Stage, UNREADY } from './stage.js';

const DAY_MS = 24 * HOUR_MS;

describe('the rules of alerts', function () {
  this.timeout(60_000);
  let stage: Stage;
  beforeEach(() => void (stage = new Stage().start()));

  it("send a workload's problem once for all its pods, with the dashboard's cause and fix", async () => {
    for (const i of [0, 1]) stage.pod('shop', `web-${i}`, 'b', CRASHING);
    assert.deepEqual(await stage.pass(MINUTE_MS), []);
    assert.deepEqual(await stage.pass(10_000), [['firing WorkloadProblem web']]);
    assert.deepEqual(stage.last, {
      summary: 'StatefulSet shop/web is in a crash loop',
      description: 'Container c does not stay up.',
      fix: 'Check its previous log.',
      sender: 'a',
    });
  });

  it('give a new pod five minutes to become ready', async () => {
    stage.pod('shop', 'web-0', 'b', UNREADY);
    assert.deepEqual(await stage.pass(5 * MINUTE_MS + 50_000), []);
    assert.deepEqual(await stage.pass(20_000), [['firing WorkloadProblem web']]);
  });

  it('report a Job that gave up, and no failed pod that was replaced', async () => {
    stage.pod('shop', 'retried-0', 'b', { phase: 'Failed' });
    stage.add(JOBS, 'shop', 'final', { status: { conditions: [{ type: 'Failed', status: 'True' }] } });
    assert.deepEqual(await stage.pass(20 * MINUTE_MS), [['firing WorkloadProblem final']]);
  });

  it('wait a quarter of an hour with warnings', async () => {
    stage.node('b', { cordoned: true });
    stage.pod('other', 'web-0', 'b', RUNNING);
    stage.add(SERVICES, 'shop', 'lost', { spec: { selector: { app: 'web' } } });
    stage.add(SERVICES, 'other', 'found', { spec: { selector: { app: 'web' } } });
    assert.deepEqual(await stage.pass(15 * MINUTE_MS), []);
    assert.deepEqual(await stage.pass(MINUTE_MS), [['firing NodeCordoned b'], ['firing ServiceProblem lost']]);
  });

  it('report a failed reboot at once, also while the node is marked', async () => {
    const failed = { type: 'RebootFailed', status: 'True', reason: 'DrainBlocked', message: 'pod x stays' };
    stage.node('b', { markedMs: HOUR_MS, conditions: [failed] });
    assert.deepEqual(await stage.pass(10_000), [['firing NodeRebootFailed b']]);
    assert.deepEqual([stage.last['description'], stage.last['message']], ['pod x stays', 'DrainBlocked']);
  });

  it('report a witness, which has no Node', async () => {
    stage.peers.push({ id: 'w', name: 'w', witness: true });
    stage.missing = ['w'];
    assert.deepEqual(await stage.pass(70_000), [['firing WitnessDown w']]);
  });

  it('report disks and claims that fill', async () => {
    stage.node('b', { conditions: [{ type: 'DiskPressure', status: 'True' }] });
    const conditions = [{ type: NEARLY_FULL, status: 'True', message: '5 MiB are left' }];
    stage.add(PERSISTENTVOLUMECLAIMS, 'shop', 'data', { status: { phase: 'Bound', conditions } });
    assert.deepEqual(await stage.pass(70_000), [['firing NodeDiskPressure b'], ['firing ClaimProblem data']]);
    stage.event('default', { kind: 'Node', name: 'c' }, 'FreeDiskSpaceFailed');
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), []);
    stage.event('default', { kind: 'Node', name: 'c' }, 'FreeDiskSpaceFailed');
    assert.deepEqual(await stage.pass(6 * MINUTE_MS), [['firing DiskFilling c']]);
  });

  it('do not take one failed collection of images for a disk that fills', async () => {
    stage.event('default', { kind: 'Node', name: 'c' }, 'FreeDiskSpaceFailed');
    assert.deepEqual(await stage.pass(30 * MINUTE_MS), []);
  });

  it('report a volume whose copy stays behind', async () => {
    const volume = (behind: string) =>
      stage.add(PERSISTENTVOLUMES, '', 'v', {
        metadata: { name: 'v', annotations: { [COPIES]: 'a,b', [BEHIND]: behind } },
        spec: { csi: { driver: SKEIN_DRIVER }, claimRef: { namespace: 'shop', name: 'data' } },
        status: { phase: 'Bound' },
      });
    volume('b');
    assert.deepEqual(await stage.pass(5 * MINUTE_MS), []);
    assert.deepEqual(await stage.pass(10_000), [['firing VolumeWithoutCopy data']]);
    volume('');
    assert.deepEqual(await stage.pass(6 * MINUTE_MS), [['resolved VolumeWithoutCopy data']]);
  });

  it('report a volume that is written faster than it is copied, and not as one whose machines are away', async () => {
    const conditions = [{ type: 'skein.dev/Copied', status: 'False', reason: 'CopyTooSlow', message: 'late' }];
    const metadata = { namespace: 'shop', name: 'data', uid: 'claim' };
    stage.add(PERSISTENTVOLUMECLAIMS, 'shop', 'data', { metadata, status: { phase: 'Bound', conditions } });
    stage.add(LEASES, 'kube-system', 'volume-v', { spec: { holderIdentity: 'a' } });
    stage.add(PERSISTENTVOLUMES, '', 'v', {
      metadata: { name: 'v', annotations: { [COPIES]: 'a,b', [BEHIND]: 'b' } },
      spec: { csi: { driver: SKEIN_DRIVER }, claimRef: metadata },
      status: { phase: 'Bound' },
    });
    assert.deepEqual(await stage.pass(6 * MINUTE_MS), [['firing VolumeCopyTooSlow data']]);
  });

  it('report a volume without a copy only while the cluster has a second machine', async () => {
    stage.peers = stage.peers.slice(0, 1);
    for (const name of ['b', 'c']) stage.delete(NODES, '', name);
    stage.add(PERSISTENTVOLUMES, '', 'v', {
      metadata: { name: 'v', annotations: { [COPIES]: 'a' } },
      spec: { csi: { driver: SKEIN_DRIVER }, claimRef: { namespace: 'shop', name: 'data' } },
      status: { phase: 'Bound' },
    });
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), []);
    stage.node('b');
    assert.deepEqual(await stage.pass(6 * MINUTE_MS), [['firing VolumeWithoutCopy data']]);
  });

  it('report an overdue backup until one succeeds, and no suspended schedule', async () => {
    const schedule = (status: object) => stage.add(BACKUPSCHEDULES, '', 'nightly', { spec: {}, status });
    const nextTime = rfc3339(stage.clock.nowMs() + DAY_MS);
    stage.add(BACKUPSCHEDULES, '', 'off', { spec: { suspend: true } });
    schedule({ nextTime: rfc3339(stage.clock.nowMs() - 2 * HOUR_MS) });
    assert.deepEqual(await stage.pass(70_000), [['firing BackupProblem nightly']]);
    assert.match(stage.last['description'] ?? '', /Last complete backup: never; the backup due at .* has not started/);
    schedule({ nextTime, lastRun: { result: 'Running', startTime: stage.now, failures: 1 } });
    assert.deepEqual(await stage.pass(3 * MINUTE_MS), []);
    schedule({ nextTime, lastRun: { result: 'Succeeded', startTime: stage.now, failures: 0 } });
    assert.deepEqual(await stage.pass(70_000), [['resolved BackupProblem nightly']]);
  });

  it('report served certificates near their end, by the length of their life', async () => {
    const days = { soon: [-80, 10], expired: [-90, -1], fresh: [-10, 80], short: [-3, 3], unused: [-80, 10] };
    for (const [name, [from = 0, until = 0]] of Object.entries(days)) {
      const pem = await certificateValid(stage.clock.nowMs() + from * DAY_MS, stage.clock.nowMs() + until * DAY_MS);
      stage.add(SECRETS, 'shop', name, { data: { 'tls.crt': Buffer.from(pem).toString('base64') } });
    }
    stage.add(SECRETS, 'shop', 'broken', { data: { 'tls.crt': 'AAAA' } });
    const tls = ['soon', 'fresh', 'short', 'broken', 'absent'].map((secretName) => ({ secretName }));
    stage.add(INGRESSES, 'shop', 'web', { spec: { tls } });
    const listeners = [{}, { tls: { certificateRefs: [{ namespace: 'shop', name: 'expired' }] } }];
    stage.add(GATEWAYS, 'edge', 'main', { spec: { listeners } });
    assert.deepEqual(await stage.pass(70_000), [
      ['firing CertificateExpiring expired', 'firing CertificateExpiring soon'],
    ]);
  });

  it('send a notice once, without an end', async () => {
    stage.event('default', { kind: 'Protection', name: 'shop' }, 'FailedOver');
    stage.event('default', { kind: 'Node', name: 'b' }, 'VolumeSetAside');
    assert.deepEqual(await stage.pass(20_000), [['firing DataSetAside b', 'firing NamespaceFailedOver shop']]);
    assert.deepEqual(await stage.start('b').pass(10 * MINUTE_MS), []);
    for (const { metadata } of stage.store.list(EVENTS)) stage.delete(EVENTS, 'default', metadata.name ?? '');
    assert.deepEqual(await stage.pass(10 * MINUTE_MS), []);
  });

  it('ignore Events that claim to be about another namespace or a node', async () => {
    stage.event('evil', { kind: 'Pod', namespace: 'shop', name: 'web' }, 'Quarantined');
    stage.event('evil', { kind: 'Node', name: 'b' }, 'Quarantined');
    stage.event('evil', { kind: 'Node', namespace: 'evil', name: 'b' }, 'VolumeSetAside');
    assert.deepEqual(await stage.pass(5 * MINUTE_MS), []);
  });

  it('leave out a namespace that is silenced', async () => {
    stage.put(NAMESPACES, { metadata: { name: 'shop', annotations: { 'skein.dev/alerts': 'off' } } });
    stage.pod('shop', 'web-0', 'b', CRASHING);
    assert.deepEqual(await stage.pass(5 * MINUTE_MS), []);
  });

  it('report a rule that fails, and go on with the others', async () => {
    stage.add(BACKUPSCHEDULES, '', 'no-spec', {});
    stage.node('b', { ready: 'Unknown' });
    assert.deepEqual(await stage.pass(70_000), [['firing NodeDown b'], ['firing RuleFailed backups']]);
  });
});
