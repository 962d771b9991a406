/** Three agent processes on this machine, with a fake runtime. The same faults on real hosts are in test/e2e. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Json } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { waiter } from '../../support/eventually.js';

const PATIENCE_MS = 90_000;
const until = waiter(PATIENCE_MS);

const CORE = '/api/v1/namespaces/default';
const THEME = `${CORE}/configmaps/theme`;
const leasesIn = (namespace: string) => `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases`;

const OBJECTS = `
apiVersion: v1
kind: ConfigMap
metadata: {name: theme}
data: {color: green, font: serif}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: busybox}]
`;

/** The kernel that all of them share answers for a killed agent, which would delay the eviction of its pods. */
const FLAGS = ['--chaos', '--silent-seconds', '0', '--toleration-seconds', '1'];

async function nodesOfPods(agent: LocalAgent): Promise<string[]> {
  const pods = await (await agent.open()).list(`${CORE}/pods`);
  return pods
    .filter(({ metadata, status }) => !metadata.deletionTimestamp && status.phase === 'Running')
    .map(({ spec }) => spec.nodeName);
}

describe('three agents on one machine', function () {
  this.timeout(3 * PATIENCE_MS);
  eachGoesOn();
  let folder: string;
  let agents: LocalAgent[] = [];

  const united = () => Promise.all(agents.map((agent) => agent.ready(3)));
  const allHave = (data: Json) =>
    until('every peer to have the data', async () => {
      for (const agent of agents) assert.deepEqual((await (await agent.open()).get(THEME)).data, data);
      return true;
    });

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-faults-'));
    agents = await localAgents(3, folder);
    await startTogether(MAIN, agents, FLAGS);
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('spread a Deployment over all nodes', async () => {
    const api = await agents[1]!.open();
    const takesPods = ({ spec, status }: Json) =>
      !spec.taints?.length && status.conditions.some((one: Json) => one.type === 'Ready' && one.status === 'True');
    await until('three ready nodes', async () => (await api.list('/api/v1/nodes')).filter(takesPods).length === 3);
    await api.applyYaml(OBJECTS);
    await until('a pod on each node', async () => new Set(await nodesOfPods(agents[2]!)).size === 3);
  });

  it('take writes and replace the pods when the sequencer is killed, which catches up at its return', async () => {
    const { spec } = await (await agents[0]!.open()).get(`${leasesIn('kube-system')}/skein-api`);
    const lost = agents.find(({ name }) => name === spec.holderIdentity)!;
    const survivor = agents.find((agent) => agent !== lost)!;
    await lost.kill();
    await (await survivor.open()).patch(THEME, { data: { color: 'red' } });
    await until(
      'three pods on the survivors',
      async () => (await nodesOfPods(survivor)).filter((name) => name !== lost.name).length === 3,
    );
    await lost.start(MAIN, ...FLAGS);
    await united();
    await allHave({ color: 'red', font: 'serif' });
  });

  it('write on both sides of a partition, grant a Lease only in the majority, and merge', async () => {
    const [majority, minority] = [await agents[0]!.open(), await agents[2]!.open()];
    const cutFor = (seconds: number) =>
      minority.call('POST', '/skein/v1/chaos', { action: 'cut', seconds, evenLast: true });
    await cutFor(600);
    await Promise.all([agents[0]!.ready(2), agents[2]!.ready(1)]);

    await majority.patch(THEME, { data: { font: 'mono' } });
    await minority.patch(THEME, { data: { color: 'blue' } });
    assert.deepEqual((await majority.get(THEME)).data, { color: 'red', font: 'mono' });
    assert.deepEqual((await minority.get(THEME)).data, { color: 'blue', font: 'serif' });
    const lease = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata: { name: 'lock' } };
    assert.equal((await minority.send('POST', leasesIn('default'), lease)).status, 503);
    await until('the majority to grant the Lease', () => majority.call('POST', leasesIn('default'), lease));

    await cutFor(0.1);
    await united();
    await allHave({ color: 'blue', font: 'mono' });
  });

  it('keep an acknowledged write when all are killed at once', async () => {
    await (await agents[1]!.open()).patch(THEME, { data: { color: 'black' } });
    await Promise.all(agents.map((agent) => agent.kill()));
    await Promise.all(agents.map((agent) => agent.start(MAIN, ...FLAGS)));
    await united();
    await allHave({ color: 'black', font: 'mono' });
  });
});
