/** A webhook in a pod behind a Service, as Kubernetes' own tests run it. */
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import { ClusterCa } from '../../../src/security/ca/authority.js';
import type { Context } from '../framework/context.js';
import type { Json } from '../framework/http.js';
import { program } from '../framework/pods.js';
import { servedPod, SERVICE_PORT, TARGET_PORT } from '../framework/served-pod.js';
import type { AnswerName } from './answers.js';

/** Resolves with a function that gives the `clientConfig` for each of the pod's answers. */
export async function startHookPod(t: Context): Promise<(answer: AnswerName) => Json> {
  const [namespace, name] = [await t.namespace('webhook-server'), 'webhook'];
  const ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, 'hooks');
  const { certPem, keyPem } = await ca.issueServing({
    nodeName: name,
    addresses: [],
    dnsNames: [`${name}.${namespace}.svc`],
  });
  await t
    .core('secrets', namespace)
    .create({ metadata: { name }, stringData: { 'tls.crt': certPem, 'tls.key': keyPem } });
  const container = program('webhook', [String(TARGET_PORT), '/tls'], { volumeMounts: [{ name, mountPath: '/tls' }] });
  await servedPod(t, namespace, name, container, { volumes: [{ name, secret: { secretName: name } }] });
  const caBundle = Buffer.from(ca.certPem).toString('base64');
  return (answer) => ({ service: { namespace, name, port: SERVICE_PORT, path: `/${answer}` }, caBundle });
}
