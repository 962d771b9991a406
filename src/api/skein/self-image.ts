/**
 * The image that each node makes of its own skein. Pods name it with the pull policy `Never`, because a node that
 * does not make it, such as an upstream kubelet, would ask Docker Hub for it.
 */
import type { Container } from '../types/core-v1.js';

export const SELF_IMAGE = 'skein/self';
export const [SELF_NODE, SELF_MAIN] = ['/skein/bin/node', '/skein/bundle/cli/main.js'];

/** A container of that image that meets the Pod Security level `restricted`. `args` are those of Node.js. */
export const selfContainer = (name: string, args: readonly string[]): Container => ({
  name,
  image: SELF_IMAGE,
  imagePullPolicy: 'Never',
  command: [SELF_NODE, ...args],
  securityContext: {
    runAsNonRoot: true,
    readOnlyRootFilesystem: true,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  },
});
