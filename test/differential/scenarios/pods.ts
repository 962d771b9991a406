/** The subresources of pods, tokens, and Pod Security admission. */
import { json } from '../documents.js';
import { SEEDS } from '../seeds/all.js';
import { podSpec } from '../seeds/parts.js';
import { createNamespace } from '../server.js';
import { apps, SMP, core, type Scenario } from './scenario.js';

export const pods: Scenario = async (server, step) => {
  await createNamespace(server, 'pods');
  const pods = core('pods', 'pods');
  const pod = { metadata: { name: 'p' }, spec: { schedulerName: 'none', ...podSpec } };
  await server.send('POST', pods, pod);
  for (const c of [
    { name: 'e', image: 'i' },
    { name: 'c', image: 'i' },
    { name: 'e', image: 'i', ports: [{ containerPort: 1 }] },
    { name: 'e', image: 'i', targetContainerName: 'z' },
    { name: 'e' },
  ])
    await step(
      'ephemeral ' + json(c),
      'PATCH',
      pods + '/p/ephemeralcontainers?dryRun=All',
      { spec: { ephemeralContainers: [c] } },
      SMP,
    );
  for (const b of [
    { target: { name: 'n' } },
    { target: {} },
    { target: { kind: 'Pod', name: 'n' } },
    { metadata: { name: 'p', uid: 'u' }, target: { name: 'n' } },
  ])
    await step('binding ' + json(b), 'POST', pods + '/p/binding?dryRun=All', { metadata: { name: 'p' }, ...b });
  for (const b of [{}, { apiVersion: 'policy/v1beta1' }, { metadata: { name: 'z' } }])
    await step('eviction ' + json(b), 'POST', pods + '/p/eviction?dryRun=All', {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name: 'p' },
      ...b,
    });
  for (const o of ['', 'container=z', 'tailLines=-1', 'sinceSeconds=0', 'limitBytes=0'])
    await step('log ' + o, 'GET', `${pods}/p/log?${o}`);
  for (const s of [
    {},
    { expirationSeconds: 599 },
    { audiences: ['a'] },
    { boundObjectRef: { kind: 'Pod', apiVersion: 'v1', name: 'p' } },
    { boundObjectRef: { kind: 'ConfigMap', apiVersion: 'v1', name: 'c1' } },
  ])
    await step(
      'token ' + json(s),
      'POST',
      core('pods', 'serviceaccounts/default/token'),
      { spec: s },
      undefined,
      /status.token/,
    );
  await step('delete a pod without a node', 'DELETE', pods + '/p');
  for (const level of ['baseline', 'restricted']) {
    await createNamespace(server, level, {
      'pod-security.kubernetes.io/enforce': level,
      'pod-security.kubernetes.io/warn': level,
    });
    for (const seed of SEEDS.filter(({ id }) => /^(Pod|Deployment)\//.test(id)))
      await step(
        `${level} ${seed.id}`,
        'POST',
        (seed.object['kind'] === 'Pod' ? core(level, 'pods') : apps(level, 'deployments')) + '?dryRun=All',
        seed.object,
      );
  }
};
