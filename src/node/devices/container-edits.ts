/** Pure: a container's configuration with what its devices need. */
import type { ContainerConfig, Mount } from '../runtime/runtime.js';
import type { ResolvedCdi } from './cdi-registry.js';
import type { Grant } from './source.js';

/** As in Kubernetes, the pod's own variables override those of device plugins, and CDI's override the pod's. */
export function withGrants(config: ContainerConfig, grants: readonly Grant[], cdi: ResolvedCdi): ContainerConfig {
  const { env, groups, ...edits } = cdi;
  const variables = new Map([
    ...grants.flatMap((grant) => Object.entries(grant.env)),
    ...config.env,
    ...env.map((text) => [text.slice(0, text.indexOf('=')), text.slice(text.indexOf('=') + 1)] as const),
  ]);
  const mounts = grants.flatMap((grant) => grant.mounts.map((mount): Mount => ({ ...mount, propagation: 'private' })));
  return {
    ...config,
    env: [...variables],
    mounts: lastByPath([...mounts, ...config.mounts]),
    groups: [...new Set([...config.groups, ...groups, ...grants.flatMap((grant) => grant.groups)])],
    devices: {
      nodes: lastByPath(grants.flatMap((grant) => grant.nodes)),
      annotations: Object.fromEntries(grants.flatMap((grant) => Object.entries(grant.annotations))),
      cdi: {
        ...edits,
        nodes: lastByPath(edits.nodes),
        mounts: [...new Map(edits.mounts.map((mount) => [mount.destination, mount])).values()],
      },
    },
  };
}

const lastByPath = <T extends { readonly containerPath: string }>(all: readonly T[]): T[] => [
  ...new Map(all.map((one) => [one.containerPath, one])).values(),
];
