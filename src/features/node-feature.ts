/** What an optional feature adds to every node, peer or worker (ADR 54). */
import type { Service } from '../base/lifecycle.js';
import type { NodeHandlers } from '../client/node-calls/calls.js';
import type { ImageManager } from '../node/images/image-manager.js';
import type { NodeMemory } from '../node/kubelet/eviction/node-memory.js';
import type { Kubelet } from '../node/kubelet/kubelet.js';
import type { NodeDeps } from '../node/kubelet/node-kubelet.js';
import type { Runtime } from '../node/runtime/runtime.js';
import type { ClaimMounter } from '../volumes/claims/claim-volumes.js';
import type { NodeVolumes } from '../volumes/node-volumes.js';

/** What the kubelet is given. A feature may wrap either, and so decide whether a container starts. */
export interface KubeletInputs {
  readonly runtime: Runtime;
  readonly claims: ClaimMounter;
}

export interface NodeParts {
  readonly kubelet: Pick<Kubelet, 'running' | 'findByUid' | 'sleep'>;
  readonly images: ImageManager;
  readonly volumes: NodeVolumes;
  readonly memory: NodeMemory;
}

export interface NodeFeature extends Partial<KubeletInputs> {
  /** Is called once the kubelet exists. The service starts just before the kubelet. */
  attach(parts: NodeParts): { readonly service?: Service; readonly handlers?: NodeHandlers };
}

export type CreateNodeFeature = (
  deps: NodeDeps & KubeletInputs,
  settings: { readonly nodeName: string; readonly dataDir: string },
) => NodeFeature;

/** Creates the features in order. Each wraps what the one before has returned. */
export function createNodeFeatures(
  list: readonly CreateNodeFeature[],
  ...[deps, settings]: Parameters<CreateNodeFeature>
) {
  let { runtime, claims } = deps;
  const features = list.map((create) => {
    const feature = create({ ...deps, runtime, claims }, settings);
    [runtime, claims] = [feature.runtime ?? runtime, feature.claims ?? claims];
    return feature;
  });
  return {
    runtime,
    claims,
    attach(parts: NodeParts) {
      const attached = features.map((feature) => feature.attach(parts));
      return {
        services: attached.flatMap(({ service }) => service ?? []),
        handlers: attached.reduce<NodeHandlers>((all, { handlers }) => ({ ...all, ...handlers }), {}),
      };
    },
  };
}
