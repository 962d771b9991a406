/** Runs Compose commands against the real API server, and stands in for controllers and kubelets. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as kinds from '../../../src/api/resource.js';
import { IMAGE_INSPECTED, INSPECT_IMAGE } from '../../../src/api/skein/image-settings.js';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { startWithProjects, type ProjectsCluster } from './projects-cluster.js';
import type { Json } from '../compose/project.js';
import { skein } from './terminal.js';
import { json } from 'node:stream/consumers';
import { PROJECT_DATA_PATH } from '../../../src/api/storage/points.js';

const { PODS, JOBS, PERSISTENTVOLUMECLAIMS: CLAIMS } = kinds;
export const WORKLOADS = [kinds.DEPLOYMENTS, kinds.STATEFULSETS, JOBS];
export const serviceOf = ({ metadata }: Json): string => metadata.labels?.['compose.skein.dev/service'];

interface Stage {
  cluster: ProjectsCluster;
  dir: string;
  namespace: string;
  count: number;
  /** The pods that were started and ended, as `+SERVICE` and `-SERVICE`. */
  history: string[];
  /** As `METHOD URL`. */
  requests: string[];
  /** After this many writes of operations, their controller is killed, and another one takes over. */
  writesLeft: number;
  kills: number;
  /** Answers for the nodes about points, which otherwise no volume has. */
  data: ((action: string, body: Json) => Promise<unknown>) | undefined;
  meanwhile: (() => Promise<unknown>) | undefined;
  /** The node of new pods, and one whose kubelet reports nothing. */
  nodes: { used?: string; lost?: string };
  /** A kubelet's report on an image, or the reason of its failure. */
  read: ((image: string, pullPolicy: string) => object | string) | undefined;
}

/** Each test gets a namespace of its own. */
export function useStage() {
  // The hooks set the other fields.
  const stage = { count: 0, writesLeft: Infinity } as Stage;
  const gate = createServer((incoming, answer) => {
    const { method, url = '', headers } = incoming;
    stage.requests.push(`${method} ${url}`);
    const isWrite = method !== 'GET' && !url.includes('dryRun') && !url.endsWith('/points');
    if (isWrite && headers['user-agent'] === 'controller' && stage.writesLeft-- === 0) {
      stage.writesLeft = Infinity;
      return void kill();
    }
    if (stage.data && url.startsWith(PROJECT_DATA_PATH)) {
      const result = json(incoming).then((body) => stage.data?.(url.split('/').at(-1)!, body));
      return void result.then((value) => answer.end(JSON.stringify(value)));
    }
    incoming.pipe(
      request(stage.cluster.url + url, { method, headers }, (reply) =>
        reply.pipe(answer.writeHead(reply.statusCode!, reply.headers)),
      ).on('error', () => answer.destroy()),
    );
  });
  const gateUrl = () => `http://127.0.0.1:${(gate.address() as AddressInfo).port}`;
  /** Each wait lets eight seconds pass, in which the stand-ins act. */
  function steppedClock(): Clock {
    let passedMs = 0;
    return Object.assign(Object.create(systemClock), {
      monotonicMs: () => passedMs,
      nowMs: () => systemClock.nowMs() + passedMs,
      async sleep(_: number, signal?: AbortSignal) {
        signal?.throwIfAborted();
        passedMs += 8_000;
        await (settling = settling.then(settle, settle));
        await stage.meanwhile?.();
      },
    });
  }
  let settling = Promise.resolve();
  function kill(): Promise<void> {
    stage.kills++;
    return stage.cluster.elect();
  }
  async function fresh(): Promise<void> {
    Object.assign(stage, {
      namespace: `test-${++stage.count}`,
      history: [],
      requests: [],
      writesLeft: Infinity,
      kills: 0,
      data: undefined,
      meanwhile: undefined,
      nodes: {},
      read: undefined,
    });
    await stage.cluster.client.create(kinds.NAMESPACES, { metadata: { name: stage.namespace } });
  }
  before(async () => {
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    const clock = Object.assign(steppedClock(), { nowMs: () => systemClock.nowMs() });
    stage.cluster = await startWithProjects(clock, gateUrl);
    stage.dir = mkdtempSync(join(tmpdir(), 'skein-plan-'));
    const servers = `clusters: [{name: c, cluster: {server: "${gateUrl()}"}}]`;
    writeFileSync(
      join(stage.dir, 'admin.kubeconfig'),
      `${servers}\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n`,
    );
  });
  beforeEach(fresh);
  after(async () => {
    gate.close().closeAllConnections();
    await stage.cluster.stop();
    rmSync(stage.dir, { recursive: true });
  });

  const list = async (kind: kinds.ResourceRef) =>
    (await stage.cluster.client.list<Json>(kind, { namespace: stage.namespace })).items;
  const names = async (kind: kinds.ResourceRef) => (await list(kind)).map(({ metadata }) => metadata.name);
  const running = async () => (await list(PODS)).map(serviceOf).sort((a, b) => a.localeCompare(b));
  const statusFor = (
    {
      spec: {
        containers: [{ name, image }],
      },
    }: Json,
    state: object,
    ready: boolean,
  ) => [{ name, image, imageID: '', restartCount: 0, ready, state }];

  /** A Job completes at once, and any other workload has one ready pod. With the image `slow`, both have an unready one. */
  async function reconcile(kind: kinds.ResourceRef, workload: Json): Promise<unknown> {
    const { client } = stage.cluster;
    const { metadata, spec } = workload;
    const wanted = metadata.deletionTimestamp || spec.replicas === 0 ? undefined : JSON.stringify(spec.template);
    const pod = (await list(PODS)).find((one) => one.metadata.name === metadata.uid);
    if (pod && pod.metadata.annotations.template !== wanted) {
      await client.delete(PODS, stage.namespace, metadata.uid, { gracePeriodSeconds: 0 });
      stage.history.push(`-${serviceOf(pod)}`);
    }
    if (metadata.deletionTimestamp)
      return client.patch(kind, stage.namespace, metadata.name, 'merge', { metadata: { finalizers: null } });
    if (kind === JOBS && spec.template.spec.containers[0].image !== 'slow') {
      if (workload.status?.succeeded || spec.suspend) return undefined;
      stage.history.push(`+${serviceOf(workload)}`);
      const conditions = ['SuccessCriteriaMet', 'Complete'].map((type) => ({ type, status: 'True' }));
      const time = metadata.creationTimestamp;
      return client.updateStatus(kind, {
        ...workload,
        status: { succeeded: 1, conditions, startTime: time, completionTime: time },
      });
    }
    if (wanted && pod?.metadata.annotations.template !== wanted) {
      const { labels, annotations } = spec.template.metadata;
      const own = {
        namespace: stage.namespace,
        name: metadata.uid,
        ownerReferences: [
          {
            apiVersion: workload.apiVersion,
            kind: kind.kind,
            name: metadata.name,
            uid: metadata.uid,
            controller: true,
          },
        ],
        labels,
        annotations: { ...annotations, template: wanted },
      };
      const made = await client.create<Json>(PODS, {
        spec: { ...spec.template.spec, nodeName: stage.nodes.used },
        metadata: own,
      });
      const isReady = made.spec.containers[0].image !== 'slow';
      const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }];
      await client.updateStatus(PODS, {
        ...made,
        status: { phase: 'Running', conditions, containerStatuses: statusFor(made, { running: {} }, isReady) },
      });
      stage.history.push(`+${serviceOf(made)}`);
    }
    if (kind === JOBS || workload.status?.observedGeneration === metadata.generation) return undefined;
    const { replicas } = spec;
    const counts = { replicas, readyReplicas: replicas, updatedReplicas: replicas, availableReplicas: replicas };
    return client.updateStatus(kind, { ...workload, status: { ...counts, observedGeneration: metadata.generation } });
  }

  async function settle(): Promise<void> {
    for (const { metadata } of (await list(CLAIMS)).filter((one) => one.metadata.deletionTimestamp))
      await stage.cluster.client.patch(CLAIMS, stage.namespace, metadata.name, 'merge', {
        metadata: { finalizers: null },
      });
    for (const kind of WORKLOADS) for (const workload of await list(kind)) await reconcile(kind, workload);
    for (const pod of (await list(PODS)).filter(({ metadata }) => metadata.annotations[INSPECT_IMAGE])) {
      if (stage.nodes.lost && pod.spec.nodeName === stage.nodes.lost) continue;
      const { image: id, imagePullPolicy } = pod.spec.containers[0];
      const report = stage.read?.(id, imagePullPolicy) ?? {
        id,
        settings: { Volumes: id === 'store:1' ? ['/srv/rows'] : [] },
      };
      const waiting =
        typeof report === 'string' ? { reason: report } : { reason: IMAGE_INSPECTED, message: JSON.stringify(report) };
      await stage.cluster.client.updateStatus(PODS, {
        ...pod,
        status: { containerStatuses: statusFor(pod, { waiting }, false) },
      });
    }
  }

  function cli(line: string, place = 'a', env = {}) {
    const clock = steppedClock();
    const args = [
      ...(place ? ['-f', join(stage.dir, place, 'compose.yaml')] : []),
      '-n',
      stage.namespace,
      ...line.split(' '),
    ];
    return skein(args, { env: { SKEIN_DATA_DIR: stage.dir, ...env }, clock });
  }
  async function must(...args: Parameters<typeof cli>): Promise<string> {
    const { code, out, err } = await cli(...args);
    assert.equal(code, 0, err + out);
    return err + out;
  }
  async function effectOf(...args: Parameters<typeof cli>): Promise<string> {
    const { length } = stage.history;
    await must(...args);
    return stage.history.slice(length).join(' ');
  }
  function write(services: object, volumes: object = { data: {} }, place = 'a', more = {}): void {
    const networks = { front: {}, back: { internal: true }, ...more };
    mkdirSync(join(stage.dir, place), { recursive: true });
    writeFileSync(
      join(stage.dir, place, 'compose.yaml'),
      JSON.stringify({ name: 'shop', services, volumes, networks }),
    );
  }
  return { stage, fresh, list, names, running, settle, cli, must, effectOf, write, kill, gateUrl };
}
