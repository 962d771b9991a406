/**
 * Finds the cgroup in which an engine with the `cgroupfs` driver puts containers: `/docker`, unless the engine has the
 * option `--cgroup-parent`. The pods' cgroup must be inside it, or pods would escape limits that were set there. The
 * engine's API does not report it, so it is read from a container's process.
 */
import { pidsCgroupOf } from '../process-limits.js';
import type { DockerEngine } from './engine.js';
import { inspectContainer } from './inspection-cache.js';
import type { InspectedContainer } from './observation.js';

async function parentOf({ Id, State, HostConfig }: InspectedContainer): Promise<string | undefined> {
  // Releases that did not look for the engine's cgroup put a pod's own cgroup at the root.
  if (!State.Pid || HostConfig.CgroupParent?.startsWith('/kubepods/')) return undefined;
  const { parts } = await pidsCgroupOf(State.Pid).catch(() => ({ parts: [] as string[] }));
  if (!parts.includes(Id)) return undefined;
  const above = parts.slice(0, parts.indexOf(Id));
  const shared = HostConfig.CgroupParent ? above.lastIndexOf('kubepods') : above.length;
  return shared < 0 ? undefined : ['', ...above.slice(0, shared)].join('/');
}

/** If none of the containers in `seen` runs, one is started from `image` and removed again. */
export async function findCgroupParent(
  engine: DockerEngine,
  seen: readonly InspectedContainer[],
  { image, scope }: { readonly image: string; readonly scope: string },
): Promise<string | undefined> {
  for (const container of seen) {
    const parent = await parentOf(container);
    if (parent !== undefined) return parent;
  }
  const name = `skein-cgroup-probe-${scope}`;
  const remove = () =>
    engine.call((docker, cancellable) => docker.getContainer(name).remove({ force: true, ...cancellable }));
  // An agent that was killed may have left one.
  await remove().catch(() => undefined);
  const HostConfig = { NetworkMode: 'none', ReadonlyRootfs: true, AutoRemove: true, LogConfig: { Type: 'none' } };
  const body = { Image: image, Entrypoint: ['/pause'], NetworkDisabled: true, HostConfig };
  await engine.dial({ method: 'POST', path: '/containers/create', query: { name }, body, answer: 'json' });
  try {
    await engine.startContainer(name);
    return await parentOf(await inspectContainer(engine, name));
  } finally {
    await remove().catch(() => undefined);
  }
}
