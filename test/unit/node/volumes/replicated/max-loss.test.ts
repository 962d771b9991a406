import assert from 'node:assert/strict';
import { MAX_LOSS_ANNOTATION, maxLossSecondsOf } from '../../../../../src/api/storage/max-loss.js';
import { readParameters, volumeFor } from '../../../../../src/node/volumes/local/provisioner.js';
import { paceOf } from '../../../../../src/node/volumes/replicated/lag.js';
import { claim, storageClass } from '../../../api/storage/objects.js';

function lossOf(parameters: Record<string, string>, annotation?: string): number {
  const given = { ...storageClass('careful'), parameters: { copies: '1', ...parameters } };
  const volume = volumeFor(claim('data', '1Gi'), 'v', given as never, readParameters(given), 'a');
  const annotations = annotation === undefined ? {} : { [MAX_LOSS_ANNOTATION]: annotation };
  return maxLossSecondsOf({ ...volume, metadata: { annotations } });
}

describe('the loss that a failover may cause', () => {
  it('is a minute, or a minute more than a longer interval, or what the class says', () => {
    const classes = [{}, { syncSeconds: '1' }, { syncSeconds: '300' }, { maxLossSeconds: '900' }];
    assert.deepEqual(
      classes.map((parameters) => lossOf(parameters)),
      [60, 60, 360, 900],
    );
  });

  it('cannot be so short in a class that no copy would ever take over', () => {
    assert.throws(
      () => lossOf({ syncSeconds: '60', maxLossSeconds: '60' }),
      /maxLossSeconds must be a whole number from 85/,
    );
  });

  it("follows a volume's annotation, within the same range", () => {
    const texts = ['600', '1', '999999999999', '', '-5', '1e9', '600\n'];
    assert.deepEqual(
      texts.map((text) => lossOf({ maxLossSeconds: '90' }, text)),
      [600, 30, 604_800, 90, 90, 90, 90],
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
