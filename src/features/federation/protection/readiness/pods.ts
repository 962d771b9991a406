/** The pods that a workload would have. Pure. */
import * as kinds from '../../../../api/resource.js';
import type { StatefulSet } from '../../../../api/types/apps-v1.js';
import type { CronJob } from '../../../../api/types/batch-v1.js';
import type { Pod, PodTemplateSpec } from '../../../../api/types/core-v1.js';
import type { Item } from '../objects/inventory.js';
import { displayName, isWorkload } from '../objects/kinds.js';

export interface PodGroup {
  /** `deployment/web`. */
  readonly owner: string;
  readonly pod: Pod;
  /** How many run all the time. */
  readonly count: number | 'every node';
}

interface Templated {
  readonly replicas?: number;
  readonly parallelism?: number;
  readonly template?: PodTemplateSpec;
}

/** @param item validated by the API server. */
export function podGroupOf({ kind, object }: Item): PodGroup | undefined {
  if (!isWorkload(kind)) return undefined;
  const spec = (kind === kinds.CRONJOBS ? (object as CronJob).spec?.jobTemplate.spec : object.spec) as
    Templated | undefined;
  const template = kind === kinds.PODS ? (object as Pod) : spec?.template;
  if (!template?.spec) return undefined;
  const claims = kind === kinds.STATEFULSETS ? ((object as StatefulSet).spec?.volumeClaimTemplates ?? []) : [];
  const claimed = claims.map(({ metadata: { name = '' } }) => ({ name, persistentVolumeClaim: { claimName: name } }));
  const others = (template.spec.volumes ?? []).filter(({ name }) => !claimed.some((one) => one.name === name));
  const { namespace = '', name = '' } = object.metadata;
  const metadata = {
    namespace,
    generateName: `${name.slice(0, 50).replaceAll('.', '-')}-`,
    labels: template.metadata?.labels ?? {},
    annotations: template.metadata?.annotations ?? {},
  };
  const steady = kind === kinds.CRONJOBS ? 0 : (spec?.replicas ?? spec?.parallelism ?? 1);
  return {
    owner: displayName({ ...object, kind: kind.kind }),
    pod: { metadata, spec: { ...template.spec, volumes: [...others, ...claimed] } },
    count: kind === kinds.DAEMONSETS ? 'every node' : steady,
  };
}
