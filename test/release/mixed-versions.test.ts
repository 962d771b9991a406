/**
 * This build beside one that has Kubernetes 1.32, with real processes as containers. `scripts/release-check upgrade` runs this, with
 * the older build's main module in SKEIN_PREVIOUS_PROGRAM.
 */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Json } from '../e2e/harness/api.js';
import { localAgents, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'] ?? assert.fail('run this with scripts/release-check upgrade');
/** Pods stay on a node whose agent restarts, however busy this machine is. */
const FLAGS = ['--runtime', 'process', '--toleration-seconds', '600'];
const APPS = '/apis/apps/v1/namespaces/default';
const CORE = '/api/v1/namespaces/default';
const WORKLOADS = ['deployments', 'statefulsets', 'daemonsets'];

/** With a zero value that only this build shows: the empty value of a header. */
function workload(name: string): object {
  const livenessProbe = { httpGet: { port: 80, httpHeaders: [{ name: 'X-Empty' }] }, initialDelaySeconds: 3600 };
  const containers = [{ name: 'c', image: 'busybox:1.36', command: ['sleep', '900'], livenessProbe }];
  const spec = { containers, terminationGracePeriodSeconds: 1, automountServiceAccountToken: false };
  return {
    metadata: { name },
    spec: { selector: { matchLabels: { name } }, template: { metadata: { labels: { name } }, spec } },
  };
}

describe('an upgrade from Kubernetes 1.32 to 1.36', function () {
  this.timeout(300_000);
  this.bail(true);
  let home: string;
  let one: LocalAgent;
  let two: LocalAgent;
  let late: LocalAgent;
  let running: unknown;

  const call = async (method: string, path: string, body?: unknown) => (await one.open()).call(method, path, body);
  const list = async (path: string) => (await one.open()).list(path);
  const restart = async (agent: LocalAgent, main: string) => {
    await agent.stop();
    await agent.start(main, ...FLAGS);
    await Promise.all([one.ready(2), two.ready(2)]);
  };
  const serves = (minor: number, waitingFor: readonly string[]) =>
    eventually(`Kubernetes 1.${minor}`, 60_000, async () => {
      assert.deepEqual((await one.status()).kubernetes, { minor, waitingFor });
      return (await call('GET', '/version')).minor === String(minor);
    });

  /** Revisions and containers, once the controllers have acted on the newest generation of every workload. */
  async function settled(): Promise<unknown> {
    const { value } = await eventually('the workloads to settle', 90_000, async () => {
      for (const plural of WORKLOADS) {
        const { metadata, status } = await call('GET', `${APPS}/${plural}/${plural}`);
        assert.equal(status.observedGeneration, metadata.generation, plural);
      }
      const revisions = [...(await list(`${APPS}/replicasets`)), ...(await list(`${APPS}/controllerrevisions`))];
      const containers = (await list(`${CORE}/pods`)).map(({ metadata, status }: Json) => {
        const [{ containerID, restartCount, state }] = status.containerStatuses;
        assert.ok(state.running, metadata.name);
        return [metadata.uid, containerID, restartCount];
      });
      assert.equal(containers.length, 4);
      return [revisions.map(({ metadata }) => metadata.name), containers];
    });
    return value;
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-mixed-'));
    [one, two, late] = (await localAgents(3, home)) as [LocalAgent, LocalAgent, LocalAgent];
    await one.start(PREVIOUS, ...FLAGS);
    await one.ready(1);
    await two.start(PREVIOUS, ...FLAGS, '--join', await one.skein(PREVIOUS, 'token', 'create'));
    await Promise.all([one.ready(2), two.ready(2)]);
    for (const plural of WORKLOADS) await call('POST', `${APPS}/${plural}`, workload(plural));
    running = await settled();
  });
  after(async () => {
    try {
      // Containers outlive their agents.
      for (const plural of WORKLOADS) await call('DELETE', `${APPS}/${plural}`);
      await eventually('the pods to end', 60_000, async () => (await list(`${CORE}/pods`)).length === 0);
    } finally {
      await Promise.all([one, two, late].map((agent) => agent.kill()));
      await rm(home, { recursive: true, force: true });
    }
  });

  it('serves 1.32 until the last peer is upgraded', async () => {
    await restart(one, MAIN);
    await serves(32, ['peer-2']);
    assert.match(await one.skein(MAIN, 'status'), /Kubernetes: +1\.32 \(waiting for the upgrade of peer-2\)/);
    await assert.rejects(list('/apis/resource.k8s.io/v1/deviceclasses'), /404/);
    await restart(two, MAIN);
    await serves(36, []);
    assert.deepEqual(await list('/apis/resource.k8s.io/v1/deviceclasses'), []);
  });

  it('restarts no container and rolls out nothing, also when clients write back what they read', async () => {
    for (const plural of WORKLOADS) {
      const { metadata, spec } = await call('GET', `${APPS}/${plural}/${plural}`);
      assert.equal(spec.template.spec.containers[0].livenessProbe.httpGet.httpHeaders[0].value, '');
      const changed = {
        metadata: { ...metadata, resourceVersion: undefined },
        spec: { ...spec, revisionHistoryLimit: 9 },
      };
      await call('PUT', `${APPS}/${plural}/${plural}`, changed);
    }
    assert.deepEqual(await settled(), running);
  });

  it('refuses an older build that joins while an object needs 1.36', async () => {
    const template = { spec: { hostUsers: false, containers: [{ name: 'c', image: 'busybox:1.36' }] } };
    await call('POST', `${CORE}/podtemplates`, { metadata: { name: 'isolated' }, template });
    const { code, stdout, stderr } = await late.runToEnd(PREVIOUS, '--join', await one.skein(MAIN, 'token', 'create'));
    assert.notEqual(code, 0);
    assert.match(stdout + stderr, /would ignore template.spec.hostUsers of PodTemplate default\/isolated/);
  });

  it('serves 1.32 again after a rollback, and says what is ignored', async () => {
    await restart(two, PREVIOUS);
    await serves(32, ['peer-2']);
    assert.match((await one.status()).warnings.join('\n'), /PodTemplate default\/isolated needs Kubernetes 1.36/);
    await eventually('newer status fields to go', 60_000, async () =>
      (await list(`${CORE}/pods`)).every(({ status }) => status.observedGeneration === undefined),
    );
    assert.deepEqual(await settled(), running);
  });
});
