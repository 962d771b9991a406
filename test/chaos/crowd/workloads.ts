/** The database and the two writers on a crowded machine, as the cluster's API shows them. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeLeaseName } from '../../../src/api/storage/claims.js';
import { copiedAtOf } from '../../../src/api/storage/lease-notes.js';
import { Api, type Json } from '../../e2e/harness/api.js';
import { run } from '../../e2e/harness/command.js';
import { kubectl } from '../../e2e/harness/kubectl.js';
import type { Engine, Place } from '../engine.js';
import type { Write } from './findings.js';
import type { Machine } from './machine.js';
import { databaseObjects, RECORD_BYTES, writerObject, type Writer } from './pods.js';

const CORE = '/api/v1/namespaces/default';
const COMMIT_PAUSE_MS = 300;

export type Until = <T>(what: string, probe: () => T | Promise<T>) => Promise<T>;

const conditionOf = ({ status }: Json, wanted: string): Json =>
  status?.conditions?.find(({ type }: Json) => type === wanted);
export const containerOf = (pod: Json): Json => pod?.status?.containerStatuses?.[0];

export class Workloads {
  /** The StatefulSets whose volumes fail over. */
  readonly replicated: readonly string[];
  private api!: Api;
  private place!: Place;
  private lastRow = 0;

  constructor(
    private readonly machine: Machine,
    private readonly engine: Engine,
    private readonly until: Until,
  ) {
    this.replicated = [engine.statefulSet, 'replicated'];
  }

  async open(directory: string): Promise<void> {
    const { machine, engine } = this;
    const { address, kubeconfig, name } = machine.standby;
    this.api = await Api.open(kubeconfig, address);
    const nodes = [machine.node, name];
    await this.until(`${machine.node} is ready`, () => machine.cluster.nodeIsReady(this.api, machine.node));
    await this.cordonStandby(true);
    const writers = (['replicated', 'local'] as const).map((writer) => writerObject(writer, nodes, directory));
    for (const object of [...databaseObjects(await engine.manifest(), nodes, machine.isEmulated), ...writers])
      await this.create(object);
    for (const set of this.replicated)
      await this.until(`${set} has a node`, async () => (await this.pod(`${set}-0`))?.spec.nodeName);
    await this.cordonStandby(false);
    const service = await this.api.get(`${CORE}/services/${engine.statefulSet}`);
    this.place = { address, port: service.spec.ports[0].nodePort };
    await this.until('the database answers', async () => {
      await engine.open?.(this.place);
      return engine.commit(this.place, ++this.lastRow);
    });
  }

  close(): void {
    this.api?.close();
  }

  create = (object: Json) => this.api.applyYaml(JSON.stringify(object));

  async pod(name: string): Promise<Json> {
    return (await this.api.list(`${CORE}/pods?fieldSelector=metadata.name=${name}`))[0];
  }

  async remove(name: string): Promise<void> {
    const uid = (await this.until(`${name} can be read`, async () => [await this.pod(name)]))[0]?.metadata.uid;
    await this.until(`${name} is gone`, async () => {
      const pod = await this.pod(name);
      if (!pod || pod.metadata.uid !== uid) return true;
      if (!pod.metadata.deletionTimestamp)
        await this.api.call('DELETE', `${CORE}/pods/${name}`, { preconditions: { uid } });
      return false;
    });
  }

  /** Resolves with the pod once it is ready, on `node` if that is given. */
  ready(name: string, node?: string): Promise<Json> {
    return this.until(`${name} is ready${node ? ` on ${node}` : ''}`, async () => {
      const pod = await this.pod(name);
      const isReady = pod && !pod.metadata.deletionTimestamp && conditionOf(pod, 'Ready')?.status === 'True';
      assert(
        isReady && pod.spec.nodeName === (node ?? pod.spec.nodeName),
        JSON.stringify([pod?.spec.nodeName, pod?.status]),
      );
      return pod;
    });
  }

  /** Waits for the crowded node. A pressure condition would outlast its cause by five minutes, but not a restart of the agent. */
  async nodeRecovered(): Promise<void> {
    const { machine } = this;
    const node = await this.until(`${machine.node} is ready`, async () => {
      const one = await this.api.get(`/api/v1/nodes/${machine.node}`);
      return conditionOf(one, 'Ready')?.status === 'True' && one;
    });
    if (node.status.conditions.some(({ type, status }: Json) => type.endsWith('Pressure') && status === 'True'))
      await machine.restartAgent();
    await this.until(`${machine.node} has no taints`, () => machine.cluster.nodeIsReady(this.api, machine.node));
  }

  /** Brings all pods to the crowded machine, and waits for their copies. */
  async gather(): Promise<void> {
    const { node } = this.machine;
    for (const set of this.replicated) {
      if ((await this.ready(`${set}-0`)).spec.nodeName === node) continue;
      await this.copied(set, node);
      await this.cordonStandby(true);
      await this.remove(`${set}-0`);
      await this.ready(`${set}-0`, node);
      await this.cordonStandby(false);
    }
    await this.ready('local-0', node);
    for (const set of this.replicated) await this.copied(set, this.machine.standby.name);
    // This dismisses the problems of earlier cases, which would fill the list of `skein status`.
    await this.until('the Events are deleted', () => this.api.call('DELETE', `${CORE}/events`));
    await this.until('the database commits', () => this.engine.commit(this.place, ++this.lastRow));
  }

  /** Waits until the copies have all that was written before this time of the crowded machine. */
  async copiedPast(ms: number): Promise<void> {
    for (const set of this.replicated) {
      await this.until(`the copy of ${set} has the first writes`, async () => {
        const name = writeLeaseName((await this.claim(set)).spec.volumeName);
        const lease = await this.api.get(`/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/${name}`);
        return (copiedAtOf(lease).get(this.machine.standby.name) ?? 0) > ms;
      });
    }
  }

  /** Commits rows into `committed` until the signal aborts. */
  async commit(committed: Write[], signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const [row, fromMs] = [++this.lastRow, Date.now()];
      if (await this.engine.commit(this.place, row).catch(() => false))
        committed.push({ id: String(row), fromMs, toMs: Date.now() });
      await sleep(COMMIT_PAUSE_MS);
    }
  }

  async rows(): Promise<Set<string>> {
    return new Set((await this.until('the rows can be read', () => this.engine.rows(this.place))).map(String));
  }

  /** The whole records in a writer's file, which is then removed. They are read past the page cache, which may hold what the disk lacks. */
  async takeRecords(writer: Writer, file: string): Promise<Set<string>> {
    const script = `set -o pipefail; [ ! -e /data/${file} ] ||
      dd if=/data/${file} bs=1M iflag=direct | awk 'length($2) == ${RECORD_BYTES} { print $1 }'`;
    const { text } = await this.until(`the file of ${writer} can be read`, async () => ({
      text: await this.exec(writer, script),
    }));
    await this.until(`the file of ${writer} is removed`, () =>
      this.exec(writer, `rm -f /data/${file} && echo removed`),
    );
    return new Set(text.split('\n'));
  }

  /** The time on the old machine after which the claim says that writes are missing, once its text is no longer `earlier`. */
  leftBehindMs(set: string, earlier: string | undefined): Promise<number> {
    return this.until(`the claim of ${set} says from when writes are missing`, async () => {
      const message = await this.failoverText(set);
      assert(message !== earlier, `it says: ${message}`);
      return Date.parse(/wrote after (\S+Z)/.exec(message ?? '')?.[1] ?? '');
    });
  }

  async failoverText(set: string): Promise<string | undefined> {
    return conditionOf(await this.claim(set), 'skein.dev/FailedOver')?.message;
  }

  /** The problem in the output of `skein status` that names the pod and the resource. */
  async problemAbout(pod: string, cause: RegExp): Promise<string | undefined> {
    const name = new RegExp(`default/${pod}\\b`);
    // The command costs far more CPU time than this request.
    if (!name.test((await this.api.send('GET', '/skein/v1/problems')).text)) return undefined;
    const problems = (await this.status()).split(/^(?=Critical|Warning)/m).slice(1);
    return problems.find((text) => name.test(text) && cause.test(text.replace(/^ +Fix:.*/ms, '')));
  }

  async status(): Promise<string> {
    const { standby } = this.machine;
    const { program, args, env } = standby.skein('status', '--kubeconfig', standby.kubeconfig);
    const { stdout, stderr } = await run(program, args, { env });
    return stdout + stderr;
  }

  private claim = (set: string) => this.api.get(`${CORE}/persistentvolumeclaims/data-${set}-0`);

  private async copied(set: string, node: string): Promise<void> {
    await this.until(`${set} has a copy on ${node}`, async () => {
      const copied = conditionOf(await this.claim(set), 'skein.dev/Copied');
      assert(copied?.status === 'True' && new RegExp(`\\b${node}\\b`).test(copied.message), JSON.stringify(copied));
      return true;
    });
  }

  private async cordonStandby(unschedulable: boolean): Promise<void> {
    const path = `/api/v1/nodes/${this.machine.standby.name}`;
    await this.until('the standby can be changed', () => this.api.patch(path, { spec: { unschedulable } }));
  }

  private async exec(writer: Writer, script: string): Promise<string> {
    const { kubeconfig, address } = this.machine.standby;
    const command = ['exec', `${writer}-0`, '--', 'sh', '-c', script];
    const { code, stdout, stderr } = await kubectl(kubeconfig, address, command, { timeoutMs: 300_000 });
    assert.equal(code, 0, stderr);
    return stdout;
  }
}
