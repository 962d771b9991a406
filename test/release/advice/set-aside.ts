/** A partition that outlasts the memory for tombstones. The agents' clocks are moved, so it has a suite of its own. */
import { longPartitionEnv, overflowTombstones } from '../../support/long-partition.js';
import { hasPeers, inTurn, on, restart, type Suite } from './case.js';

export const setAside: Suite = {
  hosts: 3,
  env: { SKEIN_RUNTIME: 'fake' },
  prepare({ cluster, folder }) {
    for (const host of [1, 2, 3]) Object.assign(cluster.agent(host).env, longPartitionEnv(`${folder}/clock`));
    return Promise.resolve();
  },
  cases: [
    {
      when: 'a peer that wrote alone returns after more deletions than the others can remember',
      provoke: inTurn(
        ({ cluster }) => Promise.all([cluster.agent(1).stop(), cluster.agent(2).stop()]),
        on(3, 'kubectl create configmap own'),
        ({ cluster }) => cluster.agent(3).stop(),
        restart(1),
        restart(2),
        (site) =>
          site.until(
            'the majority',
            async () => (await (await site.cluster.api(1)).get('/skein/v1/status')).majority.held,
          ),
        async ({ cluster, folder }) => overflowTombstones(await cluster.api(1), `${folder}/clock`),
        restart(3),
        hasPeers(3),
      ),
      expect: { ObjectsSetAside: [/whether 1 of its objects had been deleted/, /skein conflicts --restore/] },
      fix: `printed 'skein conflicts --set-aside' | grep configmap/own; printed 'skein conflicts --restore'; kubectl get configmap own`,
    },
  ],
};
