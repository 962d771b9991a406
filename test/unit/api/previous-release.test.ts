import assert from 'node:assert/strict';
import {
  awaitsUpgrade,
  isTooOld,
  PREVIOUS_LEVEL,
  PREVIOUS_RELEASE,
  releaseRefusal,
  rollbackRefusal,
} from '../../../src/api/previous-release.js';
import { laggardsOf, type Participants } from '../../../src/api/upgrade-laggards.js';
import { packageVersion } from '../../../src/platform/host/package-version.js';

const node = (name: string, kubeletVersion?: string) => ({
  metadata: { name },
  status: { nodeInfo: { kubeletVersion } },
});
const runner = (release?: string) => ({
  spec: { template: { metadata: { annotations: release ? { 'git.skein.dev/release': release } : {} } } },
});

const cluster = {
  nodes: [
    node('unnumbered', 'v1.32.3+skein'),
    node('old', 'v1.36.4+skein.0.4.12'),
    node('previous', `v1.36.4+skein.${PREVIOUS_RELEASE}`),
    node('this', `v1.36.4+skein.${packageVersion()}`),
    node('two-digits', 'v1.36.4+skein.0.100.0'),
    node('kubelet', 'v1.34.3'),
    node('new'),
  ],
  witnesses: [
    { name: 'old-witness', version: 'witness' },
    { name: 'previous-witness', version: `witness+skein.${PREVIOUS_RELEASE}` },
    { name: 'silent' },
  ],
  runners: new Map([
    ['unmarked', runner()],
    ['mixed', runner(`${PREVIOUS_RELEASE},${packageVersion()}`)],
    ['renewed', runner(packageVersion())],
    ['removed', undefined],
  ]),
} as unknown as Participants;

describe('the releases in a cluster', () => {
  it('are too old before the previous one, whether or not they name their own', () => {
    assert.deepEqual(laggardsOf(cluster, isTooOld), ['unnumbered', 'old', 'old-witness', 'the Git runner unmarked']);
  });

  it('hold the level back up to the previous one', () => {
    assert.deepEqual(laggardsOf(cluster, awaitsUpgrade), [
      'unnumbered',
      'old',
      'previous',
      'old-witness',
      'previous-witness',
      'the Git runner unmarked',
      'the Git runner mixed',
    ]);
  });

  it('go back only to the previous one, and only at its level', () => {
    assert.equal(rollbackRefusal(PREVIOUS_RELEASE, PREVIOUS_LEVEL), undefined);
    assert.equal(rollbackRefusal(packageVersion(), PREVIOUS_LEVEL + 1), undefined);
    assert.match(rollbackRefusal(PREVIOUS_RELEASE, PREVIOUS_LEVEL + 1) ?? '', /cannot read/);
    assert.match(rollbackRefusal('0.1.0', PREVIOUS_LEVEL) ?? '', /no way back/);
  });

  it('are refused with the step to take', () => {
    assert.match(releaseRefusal('witness') ?? '', /before 0\.\d+\.0: .*`skein install`/);
    for (const version of [`v1.36.4+skein.${PREVIOUS_RELEASE}`, undefined, 4])
      assert.equal(releaseRefusal(version), undefined);
  });
});
