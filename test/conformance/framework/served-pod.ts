/** A pod that the API server calls through a Service. */
import type { Context } from './context.js';
import { eventually } from './expect.js';
import type { Json } from './http.js';
import { Pods, type Pod } from './pods.js';

/** Neither is the default, so the API server must use the Service's port and its target. */
export const SERVICE_PORT = 7443;
export const TARGET_PORT = 8444;

/** Runs a pod with one container and a Service of the same name. Resolves when the Service has a ready endpoint. */
export async function servedPod(
  t: Context,
  namespace: string,
  name: string,
  container: Json,
  spec: Json = {},
): Promise<Pod> {
  const labels = { app: name };
  const ports = [{ port: SERVICE_PORT, targetPort: TARGET_PORT }];
  await t.core('services', namespace).create({ metadata: { name }, spec: { selector: labels, ports } });
  const containers = [{ ...container, readinessProbe: { tcpSocket: { port: TARGET_PORT }, periodSeconds: 1 } }];
  const pod = await new Pods(t.core('pods', namespace)).create({ ...spec, containers }, { name, labels });
  await pod.ready();
  const slices = t.resource('discovery.k8s.io/v1', 'endpointslices', namespace);
  await eventually(`a ready endpoint of ${name}`, async () =>
    (await slices.items(`kubernetes.io/service-name=${name}`)).some(
      ({ endpoints }) => endpoints?.[0]?.conditions.ready,
    ),
  );
  return pod;
}
