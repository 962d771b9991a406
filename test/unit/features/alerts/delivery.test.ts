import assert from 'node:assert/strict';
import { dueBatches } from '../../../../src/features/alerts/ledger/due.js';
import { once } from 'node:events';
import { DeliveryError } from '../../../../src/features/alerts/delivery/failure.js';
import {
  EMPTY_LEDGER,
  mergeLedgers,
  type Alert,
  type Notified,
} from '../../../../src/features/alerts/ledger/ledger.js';
import { alertsStatus } from '../../../../src/features/alerts/requests.js';
import { alertWarnings } from '../../../../src/features/alerts/stored.js';
import { RECEIVER_TYPE } from '../../../../src/api/alerts/objects.js';
import { CONFIGMAPS, EVENTS, SECRETS } from '../../../../src/api/resource.js';
import { CRASHING, HOUR_MS, MINUTE_MS, Stage } from './stage.js';

describe('the delivery of alerts', function () {
  this.timeout(60_000);
  let stage: Stage;
  const accept = () => Promise.resolve();
  const hang = async (signal: AbortSignal) => {
    await once(signal, 'abort');
    throw new Error('aborted');
  };
  beforeEach(() => {
    stage = new Stage();
    stage.node('c', { ready: 'Unknown' });
  });

  it('backs off from a receiver that never answers, shows it, and delays no other', async () => {
    let attempts = 0;
    stage.receiver('dead');
    stage.answer = ({ name }, _, signal) => (name === 'dead' ? (attempts++, hang(signal)) : accept());
    assert.deepEqual(await stage.start().pass(MINUTE_MS), [['firing NodeDown c']]);
    await stage.pass(HOUR_MS);
    assert.ok(attempts >= 12 && attempts <= 20, `${attempts} attempts`);
    assert.deepEqual(alertWarnings(stage.store), ['alert receiver dead fails: it did not answer in 15 s']);
    stage.answer = accept;
    await stage.pass(6 * MINUTE_MS);
    assert.deepEqual([stage.received.at(-1)?.receiver, alertWarnings(stage.store)], ['dead', []]);
  });

  it('tells a receiver that was down of what began and ended meanwhile, and a new one nothing of it', async () => {
    stage.answer = () => Promise.reject(new Error('down'));
    await stage.start().pass(5 * MINUTE_MS);
    stage.node('c');
    await stage.pass(30 * MINUTE_MS);
    stage.answer = accept;
    stage.receiver('new');
    await stage.start('b').pass(MINUTE_MS);
    assert.deepEqual(
      stage.received.map(({ receiver, body }) => `${receiver} ${body.status}`),
      ['hook resolved'],
    );
  });

  it('waits as long as the receiver asks', async () => {
    stage.answer = () => Promise.reject(new DeliveryError('429', { retryAfterMs: 2 * MINUTE_MS }));
    await stage.start().pass(MINUTE_MS);
    stage.answer = accept;
    assert.deepEqual(await stage.pass(110_000), []);
    assert.deepEqual(await stage.pass(10_000), [['firing NodeDown c']]);
  });

  it("is not held up by one namespace's message that the receiver refuses", async () => {
    stage.node('c');
    stage.answer = (_, { group }) => (group.endsWith('evil') ? Promise.reject(new Error('400')) : accept());
    stage.pod('evil', 'app-0', 'a', CRASHING);
    await stage.start().pass(HOUR_MS);
    stage.pod('shop', 'web-0', 'a', CRASHING);
    stage.node('c', { ready: 'Unknown' });
    assert.deepEqual(await stage.pass(80_000), [['firing NodeDown c'], ['firing WorkloadProblem web']]);
  });

  it('limits the messages of all namespaces together, and reaches each', async () => {
    stage.node('c');
    for (let i = 0; i < 30; i++) stage.pod(`n${i}`, `app${i}-0`, 'a', CRASHING);
    assert.ok((await stage.start().pass(5 * MINUTE_MS)).length <= 14);
    await stage.pass(20 * MINUTE_MS);
    assert.equal(new Set(stage.received.map(({ body }) => body.alerts[0]?.labels['namespace'])).size, 30);
  });

  it("leaves a share of ntfy's 250 messages a day for machines", async () => {
    stage.node('c');
    stage.delete(SECRETS, 'kube-system', 'skein-alerts-hook');
    stage.receiver('phone', 'ntfy');
    stage.start();
    const subjects = [
      ['shop', { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' }, 'VolumeFailedOver'],
      ['default', { kind: 'Node', name: 'a' }, 'VolumeSetAside'],
    ] as const;
    for (let count = 1; count <= 8 * 12; count++) {
      for (const [namespace, involvedObject, reason] of subjects)
        stage.add(EVENTS, namespace, 'e', { type: 'Warning', involvedObject, reason, count, lastTimestamp: stage.now });
      await stage.pass(5 * MINUTE_MS);
    }
    const sent = stage.received.length;
    assert.ok(sent > 60 && sent < 250 / 3, `${sent} messages in a third of a day`);
    stage.node('c', { ready: 'Unknown' });
    await stage.pass(80_000);
    assert.match(JSON.stringify(stage.received.slice(sent)), /Node c does not answer/);
  });

  it('sends while nothing can be recorded, once for each sender', async () => {
    stage.isStoreWritable = false;
    assert.deepEqual(await stage.start().pass(10 * MINUTE_MS), [['firing NodeDown c']]);
    assert.deepEqual(await stage.start('b').pass(10 * MINUTE_MS), [['firing NodeDown c']]);
  });

  it('repeats a message whose sender died before the answer', async () => {
    stage.answer = (_, __, signal) => hang(signal);
    await stage.start().pass(MINUTE_MS + 1_000);
    stage.answer = accept;
    assert.deepEqual(await stage.start('b').pass(1_000), [['firing NodeDown c']]);
  });

  it('neither restarts the wait nor repeats when the sender changes every 20 s', async () => {
    const rounds = async () => {
      for (let i = 0; i < 12; i++) await stage.start('abc'[i % 3]).pass(20_000);
    };
    await rounds();
    stage.node('c');
    await rounds();
    assert.deepEqual(
      stage.received.map(({ body }) => body.status),
      ['firing', 'resolved'],
    );
  });

  it('goes on after the clock was set back by a year', async () => {
    await stage.start().pass(30_000);
    await stage.clock.step(-365 * 24 * HOUR_MS);
    assert.deepEqual(await stage.pass(2 * MINUTE_MS), [['firing NodeDown c']]);
  });

  it('survives a damaged record and an invalid receiver, and drops the record of a removed peer', async () => {
    const damaged = { data: { version: 'x', includes: '[' }, binaryData: { 'ledger.json.gz': 'AAAA' } };
    stage.add(CONFIGMAPS, 'kube-system', 'skein-alerts-sent-removed', damaged);
    stage.add(SECRETS, 'kube-system', 'skein-alerts-bad', { type: RECEIVER_TYPE, data: {} });
    assert.deepEqual(await stage.start().pass(MINUTE_MS), [['firing NodeDown c']]);
    assert.match(alertWarnings(stage.store).join(), /^alert receiver bad fails: its Secret is invalid: the type/);
    assert.deepEqual(
      stage.store.list(CONFIGMAPS).map(({ metadata }) => metadata.name),
      ['skein-alerts-sent-a'],
    );
    assert.deepEqual(
      alertsStatus(stage.store).firing.map(({ title }) => title),
      ['Node c does not answer'],
    );
  });

  it('calls a heartbeat every minute, and leaves no timer when it stops', async () => {
    stage.receiver('beat', 'heartbeat');
    await stage.start().pass(3 * MINUTE_MS);
    const times = stage.received.filter(({ receiver }) => receiver === 'beat').map(({ atMs }) => atMs);
    assert.deepEqual(
      times.slice(1).map((atMs) => atMs - (times[1] ?? 0)),
      [0, MINUTE_MS, 2 * MINUTE_MS],
    );
    stage.sender?.stop();
    assert.equal(stage.clock.pending, 0);
  });

  it('says again what still fires after a merge, if the other side has reported its end', () => {
    const about = { kind: 'Node', namespace: '', name: 'c' };
    const alert = (hook: Notified): Alert => {
      const common = { key: 'k', group: 'machines', rule: 'NodeDown', about, title: 't' };
      return { ...common, severity: 'critical', sinceMs: 1, firedMs: 2, told: { hook } };
    };
    const sees = { ...EMPTY_LEDGER, open: [alert({ state: 'firing', atMs: 3 })] };
    const ended = { ...EMPTY_LEDGER, ended: [alert({ state: 'resolved', atMs: 4 })] };
    for (const { open } of [mergeLedgers(sees, ended), mergeLedgers(ended, sees)])
      assert.equal(open[0]?.told['hook']?.state, 'nothing');
    const merged = mergeLedgers(sees, ended);
    assert.equal(dueBatches(merged, 'hook', HOUR_MS)[0]?.hasNews, true);
    const gone = { ...merged, open: merged.open.map((one) => ({ ...one, goneMs: 5 })) };
    assert.deepEqual(dueBatches(gone, 'hook', HOUR_MS), []);
  });
});
