/**
 * DefaultTolerationSeconds. Upstream waits 300 s; here a lost machine is noticed and replaced within seconds. The pods
 * of Jobs keep upstream's time: one that is only cut off goes on, and its work would be done twice at once.
 *
 * Works on updates as well: the list is replaced as a whole, and who applies a pod again does not mean to take away
 * what was added.
 */
import { controllerOf } from '../../api/object.js';
import { PATIENT_SECONDS } from '../../api/placement/lost-nodes.js';
import type { Pod, Toleration } from '../../api/types/core-v1.js';
import type { AdmissionPlugin } from './admission.js';

export interface DefaultTolerationOptions {
  /** Seconds a pod stays bound to a node that is not ready or unreachable, unless the pod specifies otherwise. */
  readonly notReadySeconds: number;
  readonly unreachableSeconds: number;
}

const tolerates = (tolerations: readonly Toleration[], key: string) =>
  tolerations.some(
    (toleration) =>
      (toleration.key === key || (toleration.key ?? '') === '') &&
      ((toleration.effect ?? '') === '' || toleration.effect === 'NoExecute'),
  );

export function defaultTolerationSeconds(options: DefaultTolerationOptions): AdmissionPlugin {
  const defaults: readonly (readonly [string, number])[] = [
    ['node.kubernetes.io/not-ready', options.notReadySeconds],
    ['node.kubernetes.io/unreachable', options.unreachableSeconds],
  ];
  return {
    name: 'DefaultTolerationSeconds',
    handles: ({ operation, group, resource, subresource }) =>
      (operation === 'CREATE' || operation === 'UPDATE') && resource === 'pods' && group === '' && subresource === '',
    admit({ object, oldObject }) {
      const { spec } = object as Pod;
      if (!spec) return;
      const tolerations = spec.tolerations ?? [];
      // A pod keeps the seconds that it got: they are not to be changed, though the setting may have been.
      const given = (oldObject as Pod | undefined)?.spec?.tolerations ?? [];
      const leastSeconds = controllerOf(object as Pod)?.kind === 'Job' ? PATIENT_SECONDS : 0;
      const added = defaults
        .filter(([key]) => !tolerates(tolerations, key))
        .map(([key, seconds]): Toleration => {
          const tolerationSeconds = Math.max(seconds, leastSeconds);
          const present = given.find((toleration) => toleration.key === key && toleration.effect === 'NoExecute');
          return present ? { ...present } : { key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds };
        });
      if (added.length > 0) spec.tolerations = [...tolerations, ...added];
    },
  };
}
