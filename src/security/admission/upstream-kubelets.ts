/** UpstreamKubelets: labels a Node that Kubernetes' own kubelet registers, before anything can be scheduled on it. */
import { KUBELET_LABEL, UPSTREAM_KUBELET } from '../../api/node-kinds.js';
import type { Node } from '../../api/types/core-v1.js';
import { nodeNameOf } from '../authz/node/node-identity.js';
import type { AdmissionPlugin } from './admission.js';

export const upstreamKubelets: AdmissionPlugin = {
  name: 'UpstreamKubelets',
  handles: ({ operation, group, resource, subresource, user }) =>
    operation === 'CREATE' && resource === 'nodes' && group === '' && subresource === '' && Boolean(nodeNameOf(user)),
  admit({ object }) {
    const { metadata } = object as Node;
    metadata.labels = { [KUBELET_LABEL]: UPSTREAM_KUBELET, ...metadata.labels };
  },
};
