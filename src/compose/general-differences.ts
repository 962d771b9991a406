/**
 * How pods differ from Docker's containers, apart from what single keys cause. `up` prints this when it deploys a
 * project that is not running, and docs/reference/compose.md lists each difference.
 */
import { memberOf } from '../api/skein/compose-networks.js';
import { ALL_PORTS, annotatedList, COPIED_VOLUMES } from '../api/skein/docker-annotations.js';
import type { Deployment } from '../api/types/apps-v1.js';
import { pathBelow } from './translate/attach.js';
import type { ServicePlan, Translation } from './translate/translate.js';
import type { Warning } from './warnings.js';
import { templateOf } from '../api/pod-template.js';

function containersOf(service: ServicePlan) {
  const { initContainers = [], containers = [] } = templateOf(service.workload)?.spec ?? {};
  return [...initContainers, ...containers];
}

function mountsOf(service: ServicePlan) {
  const { metadata = {}, spec } = templateOf(service.workload) ?? {};
  const copied = annotatedList(metadata, COPIED_VOLUMES);
  return containersOf(service).flatMap(({ volumeMounts = [] }) =>
    volumeMounts.map((mount) => ({
      ...spec?.volumes?.find(({ name }) => name === mount.name),
      ...mount,
      isCopied: copied.includes(mount.name),
      isUnnamed: service.unnamedPaths.includes(mount.mountPath),
      isInner: volumeMounts.some(({ name, mountPath }) => name === mount.name && pathBelow(mountPath, mount.mountPath)),
    })),
  );
}

const losesFiles = (service: ServicePlan) =>
  service.workload.apiVersion !== 'batch/v1' &&
  containersOf(service).some((one) => !one.securityContext?.readOnlyRootFilesystem);

const hasStableName = ({ objects }: ServicePlan) =>
  objects.some((one) => one.metadata.annotations?.[ALL_PORTS] !== undefined && !memberOf(one)?.isDirect);

/** Only what applies to the project. */
export function generalDifferences({ services }: Translation): Warning {
  const mounts = services.flatMap(mountsOf);
  const singles = (strategy: string) =>
    services
      .filter(({ workload }) => {
        const { spec } = workload as Deployment;
        return spec?.replicas === 1 && spec.strategy?.type === strategy;
      })
      .map(({ name }) => name)
      .join(', ');
  const [rolled, recreated] = [singles('RollingUpdate'), singles('Recreate')];
  const differences: readonly (readonly [applies: boolean, text: string])[] = [
    [services.some(losesFiles), 'a container that is restarted loses what it wrote outside its volumes'],
    [rolled !== '', `an update runs two containers at once, unless update_config has order: stop-first: ${rolled}`],
    [recreated !== '', `a second container may start while a machine is drained or cut off: ${recreated}`],
    [mounts.some((one) => one.isUnnamed), 'anonymous volumes and VOLUMEs are used again after down'],
    [mounts.some((one) => one.isUnnamed && one.isInner), 'a VOLUME inside another volume is part of that one'],
    [
      mounts.some((one) => !one.readOnly && one.persistentVolumeClaim),
      'every user may write to a mounted directory that the image lacks',
    ],
    [
      mounts.some((one) => one.isCopied),
      'copied files belong to root or the numeric user, and do not follow later edits',
    ],
    [
      mounts.some((one) => one.projected && !one.isCopied),
      'secrets and configs are read-only, with the mode 0444 by default',
    ],
    [mounts.some((one) => one.emptyDir?.medium), 'a tmpfs keeps its files when the container is restarted'],
    [true, 'containers get no swap; without reservations, they yield first when CPU or memory is short'],
    [true, "containers see KUBERNETES_* variables, and the cluster's search domains with ndots:5"],
    [
      services.some(hasStableName),
      "a service's name has a stable address, not the one that it sends from; if an allow list names the service, " +
        'or its replicas look for each other, give it x-skein: {addresses: containers}',
    ],
  ];
  const details = differences.filter(([applies]) => applies).map(([, text]) => text);
  return { kind: 'difference', text: 'unlike in Docker,', details };
}
