/** skein's API server in this process, with a memory store and, like the recorded server, without controllers. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import { NAMESPACES, SERVICES } from '../../src/api/resource.js';
import { systemClock } from '../../src/base/clock.js';
import { PRIORITYCLASSES, SYSTEM_PRIORITY_CLASSES } from '../../src/control/controllers/bootstrap/priority-classes.js';
import * as policy from '../../src/control/controllers/bootstrappolicy/policy.js';
import { startCluster } from '../integration/apiserver/cluster.js';
import { connect, type Server } from './server.js';

/** Its clock starts at `startMs`. */
export async function startSkein(startMs: number): Promise<Server> {
  const shiftMs = startMs - systemClock.nowMs();
  const nowMs = () => systemClock.nowMs() + shiftMs;
  const cluster = await startCluster({
    clock: { ...systemClock, nowMs },
    dialer: { request: () => assert.fail('there are no nodes') },
  });
  for (const priorityClass of SYSTEM_PRIORITY_CLASSES) await cluster.client.create(PRIORITYCLASSES, priorityClass);
  await cluster.client.create(NAMESPACES, { metadata: { name: 'kube-public' } });
  for (const [resource, objects] of [
    [policy.CLUSTERROLES, policy.DEFAULT_POLICY.clusterRoles],
    [policy.CLUSTERROLEBINDINGS, policy.DEFAULT_POLICY.clusterRoleBindings],
    [policy.ROLES, policy.DEFAULT_POLICY.roles],
    [policy.ROLEBINDINGS, policy.DEFAULT_POLICY.roleBindings],
  ] as const) {
    for (const object of objects) await cluster.client.create<KubeObject>(resource, structuredClone(object));
  }
  const kubernetes = {
    metadata: { namespace: 'default', name: 'kubernetes' },
    spec: { clusterIP: '10.96.0.1', ports: [{ port: 443 }] },
  };
  await cluster.client.create(SERVICES, kubernetes);
  return {
    send: connect(cluster.server.address.port),
    nowMs,
    settle: () => Promise.resolve(),
    stop: () => cluster.stop(),
  };
}
