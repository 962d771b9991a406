/** Separates the translation for a restored copy from the original, by the same rules as the restore. Pure. */
import { Original, planCopy, type Planned } from '../../api/backups/copy-plan.js';
import type { CopyRecord } from '../../api/backups/copy-record.js';
import { withClaimsForPaths } from '../../api/backups/host-paths.js';
import { podOf } from '../../api/backups/workloads.js';
import type { KubeObject } from '../../api/object.js';
import type { Context } from './draft.js';
import { resourceOf } from './kinds.js';

const planned = (object: KubeObject): Planned => ({ resource: resourceOf(object), object });

export function kindOf(object: KubeObject): string {
  const { group, resource } = resourceOf(object);
  return `${group}/${resource}`;
}

/** Returns a function that says what a workload would share. `objects` has its Services, ConfigMaps and Secrets. */
export function sharingIn({ originals }: CopyRecord, objects: readonly KubeObject[]) {
  const original = new Original(objects.map(planned), originals);
  return (workload: KubeObject): string[] => {
    const spec = podOf(kindOf(workload), workload)?.spec;
    return spec && originals.length > 0 ? original.sharedBy(spec) : [];
  };
}

interface Service {
  readonly name: string;
  readonly workload: KubeObject;
  readonly objects: readonly KubeObject[];
  readonly urls: readonly string[];
  readonly shared?: readonly string[];
}

export function separated<T extends Service>(
  services: readonly T[],
  { root, options: { copy } }: Context,
): readonly T[] {
  if (!copy) return services;
  const sharedBy = sharingIn(
    copy,
    services.flatMap(({ objects }) => objects),
  );
  return services.map((service) => {
    const workload = withClaimsForPaths(kindOf(service.workload), service.workload, copy.paths);
    if (copy.originals.length === 0) return { ...service, workload };
    const { objects, warnings } = planCopy(service.objects.map(planned), copy.originals);
    for (const text of warnings) root.get('services').get(service.name).warn(`in this copy, ${text}`);
    return { ...service, workload, objects: objects.map(({ object }) => object), urls: [], shared: sharedBy(workload) };
  });
}
