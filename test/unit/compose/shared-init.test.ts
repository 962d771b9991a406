import assert from 'node:assert/strict';
import { translated } from './project.js';

describe('`init` in services that share a network', () => {
  it('takes process 1 from none that did not ask for it', () => {
    const outcome = (host: boolean, guest: boolean) => {
      const { pod, warnings } = translated(`services:
  tunnel: {image: a, restart: always, init: ${host}}
  app: {image: a, restart: always, init: ${guest}, network_mode: 'service:tunnel'}`);
      return [
        pod('tunnel').shareProcessNamespace,
        ...warnings.flatMap((one) => /\w+(?=\.init: has no effect)/.exec(one) ?? []),
      ];
    };
    assert.deepEqual(outcome(true, true), [true]);
    assert.deepEqual(outcome(false, true), [undefined, 'app']);
    assert.deepEqual(outcome(true, false), [undefined, 'tunnel']);
  });
});
