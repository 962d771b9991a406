/** Pulling an image on a node before any pod asks for it: both ends of the call. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { LINKED_IMAGES_PATH } from '../../api/federation/node-paths.js';
import type { ImageManager } from '../../node/images/image-manager.js';
import { registryAuths } from '../../node/kubelet/registry-auth.js';
import type { NodeRequest } from '../../node/volumes/replicated/transfer.js';
import { callNode, serveCall } from '../node-calls.js';

export interface ImagePull {
  readonly namespace: string;
  readonly reference: string;
  /** `.dockerconfigjson` texts. */
  readonly pullSecrets: readonly string[];
}

/** Resolves when the node has the image, by the rules that a pod of the namespace with these Secrets would meet. */
export type PullOn = (node: string, pull: ImagePull, signal: AbortSignal) => Promise<void>;

export const pullOn =
  (request: NodeRequest): PullOn =>
  (node, parameters, signal) =>
    callNode(request, { node, path: `${LINKED_IMAGES_PATH}pull`, parameters, signal });

export function servePulls(images: Pick<ImageManager, 'ensure'>, request: IncomingMessage, response: ServerResponse) {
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
  return serveCall(request.url === `${LINKED_IMAGES_PATH}pull` ? pull : undefined, request, response);
}
