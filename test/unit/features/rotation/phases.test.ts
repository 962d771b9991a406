import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { RotationOrder, RotationStage } from '../../../../src/api/skein/key-rotation.js';
import {
  amendRotation,
  beginRotation,
  nextRotation,
  reportIn,
  waitingFor,
  type Observed,
  type PeerState,
} from '../../../../src/features/rotation/phases.js';
import type { KeyReport, Rotation } from '../../../../src/features/rotation/record.js';
import { admittedPeers, nextStep, type HeldKeys } from '../../../../src/features/rotation/steps.js';

const NAMES = ['a', 'b', 'c', 'w'];
const NOTHING = { objects: [], nodes: [] };
const peer = (name: string, more: Partial<PeerState> = {}): PeerState => ({
  id: name,
  name,
  ...(name === 'w' ? { witness: true } : {}),
  alive: true,
  report: { ca: 'old' },
  ...more,
});
const begin = (order: RotationOrder, peers = NAMES.map((name) => peer(name))) =>
  beginRotation(order, { id: 'first', self: 'a', caHash: 'old', nowMs: 0, peers, nodes: ['windows'] });
function begun(order: RotationOrder = {}): Rotation {
  const decision = begin({ peers: NAMES, graceSeconds: 0, ...order });
  assert.ok(decision.ok);
  return decision.rotation;
}
const reasonOf = (decision: ReturnType<typeof begin>) => (decision.ok ? 'accepted' : decision.reason);
const allAt = (stage: RotationStage, more: Partial<Observed> = {}): Observed => ({
  nowMs: 0,
  peers: NAMES.map((name) => peer(name, { report: { ca: 'new', id: 'first', stage } })),
  dependents: NOTHING,
  ...more,
});

/** Peers that each see the record late, and whose reports reach the sequencer late. */
class Model {
  rotation = begun();
  readonly held = new Map<string, HeldKeys>(NAMES.map((name) => [name, { activeCa: 'old', newestCa: 'old' }]));
  private readonly seen = new Map<string, Rotation>();
  private readonly reports = new Map<string, KeyReport>();
  private ids = 0;

  get taking(): string[] {
    return this.rotation.peers.map(({ id }) => id);
  }

  private get peers(): PeerState[] {
    return NAMES.map((name) => peer(name, { alive: this.taking.includes(name), report: this.reports.get(name) }));
  }

  read(name: string): void {
    this.seen.set(name, this.rotation);
  }

  report(name: string): void {
    const { newestCa, rotation } = this.held.get(name) as HeldKeys;
    this.reports.set(name, { ca: newestCa, ...(rotation && { id: rotation.id, stage: rotation.stage }) });
  }

  step(name: string): void {
    const [held, rotation] = [this.held.get(name) as HeldKeys, this.seen.get(name)];
    const step = nextStep(name, held, rotation, (other) => this.reports.get(other));
    if (!step || !rotation) return;
    const to = (stage: RotationStage, more: Partial<HeldKeys> = {}) =>
      this.held.set(name, { ...held, ...more, rotation: { id: rotation.id, stage, peers: NAMES } });
    if (step.do === 'generate') to('trusting', { newestCa: `new ${this.ids++}` });
    if (step.do === 'switch') to('switched', { activeCa: held.newestCa });
    if (step.do === 'retire') to('retired');
    if (step.do === 'finish') to('finished');
    if (step.do !== 'fetch') return;
    const sources = step.from.filter((one) => this.taking.includes(one)).map((one) => this.held.get(one));
    const source = sources.find((one) => one?.rotation?.id === rotation.id);
    if (source) to('trusting', { newestCa: source.newestCa });
  }

  advance(): void {
    const observed = { nowMs: 0, peers: this.peers, dependents: NOTHING };
    this.rotation = nextRotation(this.rotation, observed, `id ${this.ids++}`) ?? this.rotation;
  }

  /** A new sequencer has heard from nobody yet. */
  failOver(): void {
    this.reports.clear();
  }

  leaveOut(name: string): void {
    if (name === 'c' || this.rotation.phase === 'done') return;
    const peers = this.peers.map((one) => (one.name === name ? { ...one, alive: false } : one));
    const decision = amendRotation(this.rotation, { without: [name] }, { peers, nodes: [] });
    assert.ok(decision.ok);
    this.rotation = decision.rotation;
  }

  assertAllTrustEachOther(): void {
    const all = this.taking.map((name) => this.held.get(name) as HeldKeys);
    for (const { newestCa, rotation } of all) {
      const isRetired = rotation?.stage === 'retired' || rotation?.stage === 'finished';
      const trusted = isRetired ? [newestCa] : ['old', newestCa];
      for (const { activeCa } of all) assert.ok(trusted.includes(activeCa), `${activeCa} is not in ${trusted.join()}`);
    }
  }
}

describe('the phases of a key rotation', () => {
  it('never let a peer use keys that another does not trust, and end, in any order of events', async () => {
    const kinds = fc.oneof(
      { weight: 30, arbitrary: fc.constantFrom('read', 'report', 'step', 'advance' as const) },
      { weight: 1, arbitrary: fc.constantFrom('failOver', 'leaveOut' as const) },
    ) as fc.Arbitrary<'read' | 'report' | 'step' | 'advance' | 'failOver' | 'leaveOut'>;
    const events = fc.array(fc.tuple(kinds, fc.constantFrom(...NAMES)), { maxLength: 300, size: 'max' });
    await fc.assert(
      fc.property(events, (history) => {
        const model = new Model();
        const fair = NAMES.flatMap((name) =>
          (['read', 'step', 'report', 'advance'] as const).map((kind) => [kind, name] as const),
        );
        for (const [kind, name] of [...history, ...Array.from({ length: 16 }, () => fair).flat()]) {
          if (kind === 'advance' || model.taking.includes(name)) model[kind](name);
          model.assertAllTrustEachOther();
        }
        assert.equal(model.rotation.phase, 'done');
        for (const name of model.taking) {
          const { activeCa, rotation } = model.held.get(name) as HeldKeys;
          assert.deepEqual([activeCa, rotation?.stage], [model.rotation.to, 'finished']);
        }
      }),
      { numRuns: 200 },
    );
  });

  it('do not begin with a peer that is down, has not reported its keys, or was not confirmed', () => {
    const withB = (more: Partial<PeerState>) => NAMES.map((name) => peer(name, name === 'b' ? more : {}));
    assert.match(reasonOf(begin({ peers: NAMES }, withB({ alive: false }))), /^b cannot be reached/);
    assert.match(reasonOf(begin({ peers: NAMES }, withB({ report: undefined }))), /^b has not reported its keys/);
    assert.match(reasonOf(begin({ peers: ['a', 'c', 'w'] })), /registered peers have changed/);
    assert.match(reasonOf(begin({ peers: ['a', 'c', 'w'], without: ['b'] })), /^b is running/);
    assert.match(reasonOf(begin({ peers: NAMES, without: ['typo'] })), /"typo" is neither/);
    const decision = begin({ peers: ['a', 'c', 'w'], without: ['b'] }, withB({ alive: false }));
    assert.deepEqual(decision.ok && decision.rotation.missed, [{ id: 'b', name: 'b' }]);
  });

  it('keep the old keys until tokens and nodes are renewed and the grace period is over', () => {
    const rotation: Rotation = { ...begun({ graceSeconds: 60 }), phase: 'switch', to: 'new' };
    const secret = { objects: ['a Secret'], nodes: [] };
    assert.equal(nextRotation(rotation, allAt('switched', { dependents: secret }), ''), undefined);
    const switched = nextRotation(rotation, allAt('switched', { nowMs: 1_000 }), '') as Rotation;
    assert.deepEqual(waitingFor(switched, allAt('switched', { nowMs: 60_999 })), [
      'the end of the grace period at 1970-01-01T00:01:01Z',
    ]);
    const late = allAt('switched', { nowMs: 61_000, dependents: { objects: [], nodes: ['windows'] } });
    assert.equal(nextRotation(switched, late, ''), undefined);
    const skipping = amendRotation(switched, { without: ['windows'] }, { peers: late.peers, nodes: ['windows'] });
    assert.equal(skipping.ok && nextRotation(skipping.rotation, late, '')?.phase, 'retire');
  });

  it('stop waiting for a peer that is removed', () => {
    const peers = allAt('trusting').peers.filter(({ name }) => name !== 'b');
    const pruned = nextRotation(begun(), allAt('trusting', { peers }), '') as Rotation;
    assert.equal(nextRotation(pruned, allAt('trusting', { peers }), '')?.phase, 'switch');
  });

  it('admit only the peers that they began with, whatever the record says later', () => {
    const held: HeldKeys = {
      activeCa: 'old',
      newestCa: 'new',
      rotation: { id: 'first', stage: 'trusting', peers: ['a', 'b'] },
    };
    assert.deepEqual(admittedPeers({ activeCa: 'old', newestCa: 'old' }, begun()), NAMES);
    assert.deepEqual(admittedPeers(held, begun()), ['a', 'b']);
    assert.deepEqual(admittedPeers(held, undefined), ['a', 'b']);
  });

  it('are ignored in the stale store of a peer that joined again with later keys', () => {
    const held = { activeCa: 'later', newestCa: 'later' };
    assert.equal(
      nextStep('a', held, begun(), () => undefined),
      undefined,
    );
    assert.equal(admittedPeers(held, begun()), undefined);
  });

  it('take a malformed report for none', () => {
    for (const keys of [undefined, null, 7, 'text', [], { ca: 1 }]) assert.equal(reportIn({ keys }), undefined);
    assert.deepEqual(reportIn({ keys: { ca: 'x', id: 'first', stage: 'later' } }), { ca: 'x' });
  });
});
