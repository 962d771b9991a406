/**
 * How pods differ from Docker's containers whatever the keys of a service say. `up` prints this when it deploys a
 * project that is not running, and docs/reference/compose.md lists each difference.
 */
import type { PodTemplateSpec, Volume } from '../api/types/core-v1.js';
import type { Translation } from './translate/translate.js';

/** Only what applies to the project's kinds of mount. */
export function generalDifferences({ services }: Translation): string[] {
  const pods = services.map(({ workload }) => (workload.spec as { template: PodTemplateSpec }).template.spec);
  const volumes = pods.flatMap((pod) => pod?.volumes ?? []);
  const has = (kind: keyof Volume) => volumes.some((volume) => volume[kind] !== undefined);
  const differences: readonly (readonly [applies: boolean, text: string])[] = [
    [true, 'a container that is restarted loses what it wrote outside its volumes'],
    [
      services.some(({ unnamedPaths }) => unnamedPaths.length > 0),
      'anonymous volumes and VOLUMEs are used again after down, and a VOLUME inside another volume is part of that one',
    ],
    [
      has('persistentVolumeClaim') || has('projected'),
      'every user may write to a mounted directory that the image lacks',
    ],
    [has('projected'), 'copied files belong to root; secrets and configs are read-only, with the mode 0444 by default'],
    [has('emptyDir'), 'a tmpfs keeps its files when the container is restarted, and programs can be run from it'],
    [true, 'containers get no swap; without reservations, they yield first when CPU or memory is short'],
    [true, "containers see KUBERNETES_* variables, and the cluster's search domains with ndots:5"],
  ];
  return ['Warning: unlike in Docker,', ...differences.filter(([applies]) => applies).map(([, text]) => `    ${text}`)];
}
