/** Pulling an image on a node before any pod asks for it: both ends of the call. */
import type { ImageManager } from '../../../node/images/image-manager.js';
import { registryAuths } from '../../../node/kubelet/registry-auth.js';
import type { NodeCalls, NodeHandlers, ParametersOf } from '../../../client/node-calls/calls.js';

export type ImagePull = ParametersOf<'linkedImages.pull'>;

/** Resolves when the node has the image, by the rules that a pod of the namespace with these Secrets would meet. */
export type PullOn = (node: string, pull: ImagePull, signal: AbortSignal) => Promise<void>;

export const pullOn =
  (calls: NodeCalls): PullOn =>
  async (node, parameters, signal) => {
    await calls.call(node, 'linkedImages.pull', parameters, { signal });
  };

export function pullHandlers(images: Pick<ImageManager, 'ensure'>): NodeHandlers {
  async function pull({ namespace, reference, pullSecrets }: ImagePull): Promise<void> {
    const secrets = pullSecrets.map((text) => ({
      metadata: {},
      data: { '.dockerconfigjson': Buffer.from(text).toString('base64') },
    }));
    const result = await images.ensure({
      reference,
      namespace,
      policy: 'IfNotPresent',
      owner: `standby-${namespace}`,
      auths: registryAuths(secrets, reference),
      event: () => undefined,
    });
    if (!result.ok) throw new Error(result.message.split('code = Unknown desc = ').at(-1));
  }
  return { 'linkedImages.pull': pull };
}
