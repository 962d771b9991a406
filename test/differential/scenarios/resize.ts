/** The resize subresource of pods. */
import { json, type Doc } from '../documents.js';
import { createNamespace } from '../server.js';
import { core, SMP, type Scenario } from './scenario.js';

const both = (cpu: string, memory: string) => ({ requests: { cpu, memory }, limits: { cpu, memory } });

const PODS: Readonly<Record<string, Doc>> = {
  guaranteed: both('1', '1Gi'),
  burstable: { requests: { cpu: '1', memory: '1Gi' }, limits: { memory: '2Gi' } },
  besteffort: {},
};

const CHANGES: readonly Doc[] = [
  { resources: both('2', '2Gi') },
  { resources: both('500m', '512Mi') },
  { resources: { requests: { cpu: '500m' } } },
  { resources: { requests: { memory: '3Gi' } } },
  { resources: { requests: { cpu: null } } },
  { resources: { limits: { memory: null } } },
  { resources: { limits: { 'ephemeral-storage': '1Gi' } } },
  { resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] },
  { image: 'j' },
];

export const resize: Scenario = async (server, step) => {
  await createNamespace(server, 'resize');
  for (const [name, resources] of Object.entries(PODS)) {
    const container = { image: 'i:1', resources };
    const initContainers = [
      { name: 'i', ...container },
      { name: 's', restartPolicy: 'Always', ...container },
    ];
    const spec = { schedulerName: 'none', initContainers, containers: [{ name: 'c', ...container }] };
    await server.send('POST', core('resize', 'pods'), { metadata: { name }, spec });
    const url = core('resize', `pods/${name}/resize`);
    await step(name, 'GET', url);
    for (const [list, target] of [
      ['containers', 'c'],
      ['initContainers', 'i'],
      ['initContainers', 's'],
      ['containers', 'new'],
    ] as const) {
      for (const change of CHANGES) {
        const patch = { spec: { [list]: [{ name: target, ...change }] } };
        await step(`${name} ${json(patch)}`, 'PATCH', `${url}?dryRun=All`, patch, SMP);
      }
    }
  }
};
