import assert from 'node:assert/strict';
import type { Lease } from '../../../../src/api/types/coordination-v1.js';
import {
  planAcquisition,
  VOLUME_FENCE_MS,
  VOLUME_TAKEOVER_MS,
  type Local,
} from '../../../../src/volumes/replicated/lease-plan.js';
import {
  commonNumber,
  compareNumbers,
  newestOf,
  parseNumber,
} from '../../../../src/volumes/replicated/snapshot-number.js';

const numbers = (...texts: string[]) => texts.flatMap((text) => parseNumber(text) ?? []);
const local = (hasVolume: boolean, ...snapshots: string[]): Local => ({
  node: 'me',
  hasVolume,
  snapshots: numbers(...snapshots),
  mayLoseWrites: true,
});
const heldBy = (holderIdentity: string): Lease => ({ metadata: {}, spec: { holderIdentity } });
const givenBack = (last: string, final: string): Lease => ({
  metadata: { annotations: { 'volumes.skein.dev/last-holder': last, 'volumes.skein.dev/final-snapshot': final } },
  spec: { holderIdentity: '' },
});
const plan = (...args: Parameters<typeof planAcquisition>) => {
  const step = planAcquisition(...args);
  if (step.type === 'wait') return `wait: ${step.why}`;
  return step.type === 'take' ? `take ${step.from ? `${step.from.term}.${step.from.count}` : 'as it is'}` : step.type;
};

describe('who may write to a replicated volume', () => {
  it('has the holder stop well before anybody else may take it', () => {
    assert.ok(VOLUME_TAKEOVER_MS - VOLUME_FENCE_MS >= 3_000);
  });

  it('is first the machine that made it', () => {
    assert.equal(plan(undefined, local(true), 0), 'take as it is');
    assert.match(plan(undefined, local(false), 0), /^wait/);
  });

  it('is nobody else while the holder renews, or may still write', () => {
    assert.match(plan(heldBy('other'), local(true, '1.5'), 0), /^wait: .*exclusively attached.*node other/);
    assert.match(plan(heldBy('other'), local(true, '1.5'), VOLUME_TAKEOVER_MS - 1), /^wait/);
  });

  it('is a machine with a copy once the holder is gone, from the newest copy and never from what it wrote before', () => {
    assert.equal(plan(heldBy('other'), local(true, '1.5', '1.6'), VOLUME_TAKEOVER_MS), 'take 1.6');
    assert.match(plan(heldBy('other'), local(true), VOLUME_TAKEOVER_MS), /^wait: this machine has no copy/);
  });

  it('goes on where it is after a restart, also one between taking and having the data', () => {
    assert.equal(plan(heldBy('me'), local(true, '1.5'), 0), 'held');
    assert.equal(plan(heldBy('me'), local(false, '1.5'), 0), 'take 1.5');
  });

  it('is after a planned move only a machine with everything', () => {
    assert.equal(plan(givenBack('other', '1.9'), local(true, '1.9'), 0), 'take 1.9');
    assert.match(plan(givenBack('other', '1.9'), local(false, '1.8'), 0), /^wait: the copy on this machine is older/);
    assert.equal(plan(givenBack('me', '1.9'), local(true, '1.9'), 0), 'take as it is');
  });

  it('is a machine with an older copy only once the one with everything is no node any more', () => {
    assert.equal(plan(givenBack('other', '1.9'), { ...local(false, '1.8'), isLastGone: true }, 0), 'take 1.8');
  });

  it('is by default no machine whose copy may lack a write, unless a user has accepted that for this very loss', () => {
    const renewTime = '2026-01-01T00:00:00.000000Z';
    const own = { ...local(false, '1.8'), mayLoseWrites: false };
    const noted = (notes: Record<string, string>, idleMs = VOLUME_TAKEOVER_MS, more: Partial<Local> = {}) => {
      const all = Object.entries({ lineage: '1.8/x', ...notes });
      const annotations = Object.fromEntries(all.map(([name, text]) => [`volumes.skein.dev/${name}`, text]));
      const spec = { holderIdentity: 'other', renewTime, leaseTransitions: 1 };
      return plan({ metadata: { annotations }, spec }, { ...own, ...more }, idleMs);
    };
    const waits = /^wait: .*may lack the last writes of node other.*skein volume failover/;
    assert.match(noted({ unchanged: 'true' }), waits);
    assert.match(noted({}, VOLUME_TAKEOVER_MS, { isLastGone: true, isLastRemoved: true }), waits);
    assert.equal(noted({ 'stopped-at': '1.8' }), 'take 1.8');
    assert.match(noted({ 'stopped-at': '1.9', lineage: '1.9/x' }), waits);
    assert.equal(noted({ 'loss-accepted': `${renewTime} me`, 'least-snapshot': '2.0' }), 'take 1.8');
    assert.match(noted({ 'loss-accepted': `${renewTime} me` }, VOLUME_TAKEOVER_MS - 1), /exclusively attached/);
    assert.match(noted({ 'loss-accepted': `${renewTime} third` }), waits);
    assert.match(noted({ 'loss-accepted': '2025-12-31T00:00:00.000000Z me' }), waits);
  });

  it('is promised a takeover after a cold start only with a copy that may take over', () => {
    const lease = { ...heldBy('other'), metadata: { annotations: { 'volumes.skein.dev/least-snapshot': '1.9' } } };
    const booting = (...snapshots: string[]) =>
      plan(lease, { ...local(false, ...snapshots), bootingMs: 1 }, VOLUME_TAKEOVER_MS);
    assert.match(booting('1.9'), /^wait: .*some minutes to boot/);
    assert.match(booting('1.8'), /^wait: the copy on this machine is older/);
    assert.match(booting(), /^wait: this machine has no copy/);
  });

  it('is, of a volume that all machines reach, whoever asks once the holder has stopped, but never of a device', () => {
    const shared: Local = { ...local(true), isCsi: true };
    assert.equal(plan(undefined, shared, 0), 'take as it is');
    assert.match(plan(heldBy('other'), shared, VOLUME_TAKEOVER_MS - 1), /^wait/);
    assert.equal(plan(heldBy('other'), shared, VOLUME_TAKEOVER_MS), 'take as it is');
    assert.match(
      plan(heldBy('other'), { ...shared, isDevice: true }, 10 * VOLUME_TAKEOVER_MS),
      /^wait: .*node other holds it/,
    );
    assert.equal(plan(heldBy(''), { ...shared, isDevice: true }, 0), 'take as it is');
    const left = { ...shared, isDevice: true, isLastGone: true };
    assert.match(plan(heldBy('other'), left, VOLUME_TAKEOVER_MS - 1), /^wait/);
    assert.equal(plan(heldBy('other'), left, VOLUME_TAKEOVER_MS), 'take as it is');
  });
});

describe('numbers of snapshots', () => {
  it('order by holder first, then by count', () => {
    const sorted = numbers('2.1', '1.10', '1.9').sort(compareNumbers);
    assert.deepEqual(sorted, numbers('1.9', '1.10', '2.1'));
    assert.deepEqual(newestOf(sorted), { term: 2, count: 1 });
    assert.deepEqual(commonNumber(numbers('1.9', '1.10', '2.1'), numbers('1.8', '1.10', '1.11')), {
      term: 1,
      count: 10,
    });
    assert.equal(parseNumber('1.x'), undefined);
  });
});
