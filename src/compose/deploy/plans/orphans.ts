/**
 * Deployed services that the files do not have. Two directories of the same name are one project, so such a service is
 * removed only if it came from these same files. Pure.
 */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Project } from '../../read/project.js';
import { child, textAt } from '../../read/tree.js';
import { objectName, ONE_OFF_LABEL } from '../../translate/names.js';
import { difference, type Warning } from '../../warnings.js';
import { serviceOf } from './changes.js';
import { keysOf, originOf, servicesIn } from './origins.js';
import { isWorkload } from '../project-client.js';

/** The named volumes of the files. */
export function volumesIn({ model }: Project): { key: string; claim: string; isExternal: boolean }[] {
  return keysOf(child(model, 'volumes')).map((key) => {
    const volume = child(child(model, 'volumes'), key);
    const isExternal =
      child(volume, 'external') !== undefined && !/^(false|no?|off)$/i.test(textAt(volume, 'external'));
    return { key, claim: objectName(textAt(volume, 'name') || key), isExternal };
  });
}

export function foreignWorkloads(project: Project, existing: readonly KubeObject[]): KubeObject[] {
  const services = servicesIn(project);
  return existing.filter(isWorkload).filter((one) => {
    const origin = originOf(one);
    const isOwn =
      origin?.directory === project.directory && (origin.paths ?? []).every((path) => project.paths.includes(path));
    return !services.has(serviceOf(one)) && !isOwn;
  });
}

/** The containers of `run` that have exited are orphans too. */
export const finishedOneOffs = (pods: readonly Stored<Pod>[]): Stored<Pod>[] =>
  pods.filter(
    ({ metadata, status }) => metadata.labels?.[ONE_OFF_LABEL] && ['Succeeded', 'Failed'].includes(status?.phase ?? ''),
  );

export const orphanWarning = (workload: KubeObject): Warning =>
  difference(
    `${serviceOf(workload)} was deployed from ${originOf(workload)?.paths?.join(', ') ?? 'other files'}, and is left alone. ` +
      'Remove it with --remove-orphans, or give this project another name with -p',
  );
