/**
 * Stands in for a worker's kubelet. For each new pod it sends the requests of a kubelet whose container starts within a
 * second: one for a token, three Events and one status. It keeps nothing else, so a thousand of them fit on one core.
 */
import { readyCondition } from '../../src/api/readiness.js';
import { PODS, SERVICEACCOUNTS } from '../../src/api/resource.js';
import type { Pod, PodStatus } from '../../src/api/types/core-v1.js';
import { rfc3339 } from '../../src/base/clock.js';
import type { ComponentBase } from '../../src/client/component.js';
import { Controller } from '../../src/client/controller.js';
import { createEventRecorder } from '../../src/client/event-recorder.js';
import { splitKey, keyOf } from '../../src/api/object.js';
import type { WorkerSession } from '../../src/features/workers/machine/session.js';

/** About what a runtime takes to start a container. */
const START_MS = 200;
const CONDITIONS = ['PodReadyToStartContainers', 'Initialized', 'Ready', 'ContainersReady'];

function runningStatus({ metadata, spec, status }: Pod, hostIP: string, podIP: string, at: string): PodStatus {
  const digest = (metadata.uid ?? '').replaceAll('-', '').repeat(2);
  return {
    phase: 'Running',
    conditions: [
      ...CONDITIONS.map((type) => ({ type, status: 'True', lastTransitionTime: at, observedGeneration: 1 })),
      ...(status?.conditions ?? []).filter(({ type }) => !CONDITIONS.includes(type)),
    ],
    hostIP,
    hostIPs: [{ ip: hostIP }],
    podIP,
    podIPs: [{ ip: podIP }],
    startTime: status?.startTime ?? at,
    containerStatuses: (spec?.containers ?? []).map(({ name, image = '' }) => ({
      name,
      state: { running: { startedAt: at } },
      lastState: {},
      ready: true,
      restartCount: 0,
      image,
      imageID: `sha256:${digest}`,
      containerID: `hollow://${digest}`,
      started: true,
    })),
  };
}

/** `subnet` is the first three numbers of the pods' addresses. */
export function hollowPods(base: ComponentBase, session: WorkerSession, hostIp: string, subnet: string): Controller {
  const { client, mirror } = session;
  const { clock } = base;
  const host = session.credentials.identity.nodeName;
  const events = createEventRecorder({ ...base, client }, { component: 'kubelet', host, gathers: true });
  const addresses = new Map<string, string>();

  async function start(pod: Pod): Promise<void> {
    const { namespace = '', name = '', uid = '' } = pod.metadata;
    const spec = {
      audiences: [],
      expirationSeconds: 3_607,
      boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name, uid },
    };
    const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: {}, spec };
    await client.createSubresource(SERVICEACCOUNTS, namespace, 'default', 'token', request);
    await clock.sleep(START_MS);
    addresses.set(uid, `${subnet}.${2 + (addresses.size % 253)}`);
    for (const reason of ['Pulled', 'Created', 'Started'])
      events.event(pod, 'Normal', reason, `${reason} container app`, 'spec.containers{app}');
  }

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const pod = mirror.get(PODS.resource, namespace, name) as Pod | undefined;
    if (!pod) return;
    const { uid = '', deletionTimestamp } = pod.metadata;
    if (deletionTimestamp)
      return client.delete(PODS, namespace, name, { gracePeriodSeconds: 0, preconditions: { uid } });
    if (readyCondition(pod)?.status === 'True') return;
    if (!addresses.has(uid)) await start(pod);
    const status = runningStatus(pod, hostIp, addresses.get(uid) ?? '', rfc3339(clock.nowMs()));
    const options = { subresource: 'status', fieldManager: 'kubelet' };
    await client.patch(PODS, namespace, name, 'merge', { metadata: { uid }, status }, options);
  }

  const controller = new Controller(base, { name: 'hollow-pods', waitFor: [], workers: 8, reconcile });
  mirror.listen(PODS.resource, (pod) => pod && controller.queue.add(keyOf(pod)));
  return controller;
}
