/** The stop signal, named groups, unset variables and resource limits that a pod's annotations give a container. */
import {
  containerAnnotation,
  IMAGE_GROUPS,
  isGroupName,
  MAX_IMAGE_GROUPS,
  MAX_PIDS_LIMIT,
  mayHaveUlimit,
  PIDS_LIMIT,
  signalNumberOf,
  STOP_SIGNAL,
  ULIMIT_NAMES,
  ULIMITS,
  UNSET_VARIABLES,
} from '../../api/skein/docker-annotations.js';
import type { Container, Pod } from '../../api/types/core-v1.js';
import type { ContainerConfig, Ulimit } from '../runtime/runtime.js';
import { ContainerConfigError } from './environment.js';

function ulimitOf(text: string, { securityContext }: Container): Ulimit {
  const [, name = '', soft, hard] = /^([a-z]{1,10})=(-1|\d{1,15}):(-1|\d{1,15})$/.exec(text.trim()) ?? [];
  if (!ULIMIT_NAMES.includes(name))
    throw new ContainerConfigError(
      `${ULIMITS}: ${JSON.stringify(text.slice(0, 60))} is not a limit such as nofile=1024:4096`,
    );
  if (!mayHaveUlimit(name, securityContext))
    throw new ContainerConfigError(`${ULIMITS}: ${name} needs the capability SYS_NICE`);
  return { name, soft: Number(soft), hard: Number(hard) };
}

/** The policy `Strict` means that the image has no say in a container's groups. */
function groupNamesOf({ metadata, spec }: Pod, { name }: Container): string[] | undefined {
  if (spec?.securityContext?.supplementalGroupsPolicy === 'Strict') return undefined;
  const names = containerAnnotation(metadata, IMAGE_GROUPS, name)?.split(',', MAX_IMAGE_GROUPS);
  const wrong = names?.find((one) => !isGroupName(one));
  if (wrong === undefined) return names;
  throw new ContainerConfigError(`${IMAGE_GROUPS}: ${JSON.stringify(wrong.slice(0, 60))} is not a group's name`);
}

function pidsLimitOf({ metadata }: Pod, { name }: Container): number | undefined {
  const text = containerAnnotation(metadata, PIDS_LIMIT, name);
  if (text === undefined) return undefined;
  if (/^[1-9]\d{0,9}$/.test(text)) return Math.min(Number(text), MAX_PIDS_LIMIT);
  throw new ContainerConfigError(`${PIDS_LIMIT}: ${JSON.stringify(text.slice(0, 60))} is not a number above 0`);
}

/** Throws {@link ContainerConfigError}. */
export function processSettings(
  pod: Pod,
  spec: Container,
): Pick<ContainerConfig, 'stopSignal' | 'ulimits' | 'pidsLimit' | 'groupNames' | 'unsetEnv'> {
  const [signal, limits] = [STOP_SIGNAL, ULIMITS].map((key) => containerAnnotation(pod.metadata, key, spec.name));
  const stopSignal = signal === undefined ? undefined : signalNumberOf(signal);
  if (signal !== undefined && stopSignal === undefined)
    throw new ContainerConfigError(`${STOP_SIGNAL}: ${JSON.stringify(signal.slice(0, 60))} is not a signal`);
  const ulimits = limits?.split(',', ULIMIT_NAMES.length).map((text) => ulimitOf(text, spec));
  const pidsLimit = pidsLimitOf(pod, spec);
  const groupNames = groupNamesOf(pod, spec);
  const unsetEnv = containerAnnotation(pod.metadata, UNSET_VARIABLES, spec.name)
    ?.split(',')
    .filter((name) => /^[^=\0]+$/.test(name));
  return {
    ...(unsetEnv && { unsetEnv }),
    ...(groupNames && { groupNames }),
    ...(stopSignal === undefined ? {} : { stopSignal }),
    ...(ulimits && { ulimits }),
    ...(pidsLimit === undefined ? {} : { pidsLimit }),
  };
}
