import assert from 'node:assert/strict';
import { MAX_LOSS_ANNOTATION, maxLagSecondsOf, maxLossSecondsOf } from '../../../../src/api/storage/max-loss.js';
import { readParameters, volumeFor } from '../../../../src/volumes/local/provisioner.js';
import { paceOf } from '../../../../src/volumes/replicated/lag.js';
import { claim, storageClass } from '../../api/storage/objects.js';

function volumeOf(parameters: Record<string, string>, annotation?: string) {
  const given = { ...storageClass('careful'), parameters: { copies: '1', ...parameters } };
  const volume = volumeFor(claim('data', '1Gi'), 'v', given as never, readParameters(given), 'a');
  const annotations = annotation === undefined ? {} : { [MAX_LOSS_ANNOTATION]: annotation };
  return { ...volume, metadata: { annotations } };
}

const noClaims = { get: () => undefined };
const lossOf = (parameters: Record<string, string>, annotation?: string) =>
  maxLossSecondsOf(volumeOf(parameters, annotation), noClaims);

describe('the loss that a failover may cause', () => {
  it('is none unless the class says so, while a copy is outdated after a minute or a minute more than a longer interval', () => {
    const classes = [{}, { syncSeconds: '1' }, { syncSeconds: '300' }, { maxLossSeconds: '900' }];
    assert.deepEqual(
      classes.map((parameters) => lossOf(parameters)),
      [0, 0, 0, 900],
    );
    assert.deepEqual(
      classes.map((parameters) => maxLagSecondsOf(volumeOf(parameters), noClaims)),
      [60, 60, 360, 900],
    );
  });

  it("follows the annotation of the volume's own claim, unless the volume has one or its failover is manual", () => {
    const claims = (seconds: string, more = {}) => {
      const own = claim('data', '1Gi');
      const annotations = { [MAX_LOSS_ANNOTATION]: seconds };
      return { get: () => ({ ...own, metadata: { ...own.metadata, annotations, ...more } }) };
    };
    assert.equal(maxLossSecondsOf(volumeOf({}), claims('120')), 120);
    assert.equal(maxLossSecondsOf(volumeOf({ maxLossSeconds: '60' }), claims('0')), 0);
    assert.equal(maxLossSecondsOf(volumeOf({}, '0'), claims('120')), 0);
    assert.equal(maxLossSecondsOf(volumeOf({ failover: 'manual' }), claims('120')), 0);
    assert.equal(maxLossSecondsOf(volumeOf({}), claims('120', { name: 'another' })), 0);
  });

  it('cannot be so short in a class that no copy would ever take over', () => {
    assert.throws(
      () => lossOf({ syncSeconds: '60', maxLossSeconds: '60' }),
      /maxLossSeconds must be a whole number from 85/,
    );
  });

  it("follows a volume's annotation, and is never more than that says", () => {
    const texts = ['600', '1', '999999999999', '', '-5', '1e9', '600\n'];
    assert.deepEqual(
      texts.map((text) => lossOf({ maxLossSeconds: '90' }, text)),
      [600, 0, 604_800, 90, 90, 90, 90],
    );
  });

  it('is announced by the claim well before it is reached', () => {
    const pace = (seconds: number, receivers: string[], maxLossMs = 60_000) =>
      paceOf({ behindMs: seconds * 1000, heldMs: 1e6, receivers }, 5_000, maxLossMs);
    assert.deepEqual([pace(26, ['b']), pace(27, ['b']), pace(200, ['b'], 600_000)], ['follows', 'slow', 'follows']);
    assert.deepEqual([pace(24, []), pace(25, []), pace(25, [], 600_000)], ['follows', 'stopped', 'stopped']);
    const first = (heldMs: number) => paceOf({ behindMs: undefined, heldMs, receivers: ['b'] }, 5_000, 60_000);
    assert.deepEqual([first(11_000), first(30_000)], ['stopped', 'slow']);
  });
});
