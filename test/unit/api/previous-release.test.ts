import assert from 'node:assert/strict';
import { olderThanPrevious, PREVIOUS_RELEASE } from '../../../src/api/previous-release.js';

describe('machines that are too old for an upgrade', () => {
  it('are those before the previous release, whether or not they name their own', () => {
    const machines = [
      { name: 'a', version: 'v1.32.3+skein' },
      { name: 'b', version: 'v1.36.4+skein.0.4.12' },
      { name: 'c', version: 'witness', witness: true },
    ];
    assert.deepEqual(olderThanPrevious(machines), ['a (0.2.0 or older)', 'b (0.4.12)', 'c (0.4.0 or older)']);
  });

  it('are neither newer ones, nor upstream kubelets, nor those that have not said yet', () => {
    const machines = [
      { name: 'previous', version: `v1.36.4+skein.${PREVIOUS_RELEASE}` },
      { name: 'two-digits', version: 'v1.36.4+skein.0.100.0' },
      { name: 'witness', version: `witness+skein.${PREVIOUS_RELEASE}`, witness: true },
      { name: 'kubelet', version: 'v1.34.3' },
      { name: 'silent', witness: true },
    ];
    assert.deepEqual(olderThanPrevious(machines), []);
  });
});
