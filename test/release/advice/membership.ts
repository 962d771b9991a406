/** Peers of different releases. They need no containers, so their runtime is the fake one. */
import assert from 'node:assert/strict';
import { MAIN } from '../../e2e/harness/program.js';
import { hasPeers, inTurn, join, restart, type Act, type Suite } from './case.js';

/** `skein upgrade` needs installed services, so the cases take the other way that the advice names. */
const install =
  (host: number, release: 'old' | 'new'): Act =>
  ({ cluster }) => {
    const main = release === 'new' ? MAIN : process.env['SKEIN_PREVIOUS_PROGRAM'];
    cluster.agent(host).main = main ?? assert.fail('run this with scripts/release-check advice');
    return Promise.resolve();
  };

export const membership: Suite = {
  hosts: 2,
  peers: 1,
  env: { SKEIN_RUNTIME: 'fake' },
  cases: [
    {
      when: 'a peer has an old release',
      provoke: inTurn(install(2, 'old'), join(2), hasPeers(2)),
      expect: { UpgradeIncomplete: [/or older on h2/, /install the new release/] },
      fix: inTurn(install(2, 'new'), restart(2)),
    },
  ],
};
