/** The user that a service runs as, and what it may use of its machine: capabilities, devices, CPU and memory. */
import { posix } from 'node:path';
import {
  DEVICES,
  IMAGE_GROUPS,
  IMAGE_USER,
  isGroupName,
  KERNEL_DEVICES,
  MAX_IMAGE_GROUPS,
  mayHaveDevice,
  mayHaveUlimit,
  PIDS_LIMIT,
  signalNumberOf,
  STOP_SIGNAL,
  ULIMIT_NAMES,
  ULIMITS,
} from '../../api/skein/docker-annotations.js';
import { SAFE_SYSCTLS } from '../../api/safe-sysctls.js';
import type { SecurityContext } from '../../api/types/core-v1.js';
import { quote } from '../problems.js';
import { present, type Draft } from './draft.js';
import { sizeText, type Field } from './field.js';
import { objectName } from './names.js';
import { templateOf } from '../../api/pod-template.js';

const GPU = 'nvidia.com/gpu';

function userOf(draft: Draft): SecurityContext {
  const user = draft.service.get('user').text();
  if (!user) return {};
  const [, uid, gid] = /^(\d{1,10})(?::(\d{1,10}))?$/.exec(user) ?? [];
  if (uid !== undefined) return { runAsUser: Number(uid), ...(gid === undefined ? {} : { runAsGroup: Number(gid) }) };
  draft.podAnnotations[IMAGE_USER] = user;
  return {};
}

/** Returns the groups that are numbers. As in Docker, a name is looked up in the image, not on the machine. */
function addGroups(draft: Draft): number[] {
  const field = draft.service.get('group_add');
  const names = field.texts().filter(isGroupName);
  if (names.length > MAX_IMAGE_GROUPS) throw field.error(`it has more than ${MAX_IMAGE_GROUPS} names`);
  for (const name of names) draft.annotate(IMAGE_GROUPS, name);
  return field.items().flatMap((group) => (isGroupName(group.text() ?? '') ? [] : (group.integer() ?? [])));
}

function securityOption(option: Field): SecurityContext {
  const [name, value = ''] = option.required().split(/[:=]/, 2);
  if (name === 'no-new-privileges') return value === 'false' ? {} : { allowPrivilegeEscalation: false };
  if (name === 'seccomp' && value === 'unconfined') return { seccompProfile: { type: 'Unconfined' } };
  if (name === 'apparmor') {
    return {
      appArmorProfile: value === 'unconfined' ? { type: 'Unconfined' } : { type: 'Localhost', localhostProfile: value },
    };
  }
  if (name === 'label' && value === 'disable') return { seLinuxOptions: { type: 'spc_t' } };
  throw option.error(`${quote(option.required())} cannot be translated`);
}

export function addPrivileges(draft: Draft): void {
  const { service, container, pod } = draft;
  const names = (key: string) =>
    service
      .get(key)
      .texts()
      .map((name) => name.toUpperCase().replace(/^CAP_/, ''));
  const capabilities = present({ add: names('cap_add'), drop: names('cap_drop') });
  const privileged = service.get('privileged').flag();
  container.securityContext = {
    // Docker filters system calls by default; Kubernetes does not.
    ...(privileged ? { privileged } : { seccompProfile: { type: 'RuntimeDefault' } }),
    ...userOf(draft),
    ...(Object.keys(capabilities).length > 0 ? { capabilities } : {}),
    ...present({ readOnlyRootFilesystem: service.get('read_only').flag() }),
  };
  for (const option of service.get('security_opt').items())
    Object.assign(container.securityContext, securityOption(option));
  const ofPod = present({
    supplementalGroups: addGroups(draft),
    sysctls: service
      .get('sysctls')
      .entries()
      .map(([name, value]) => ({ name, value: value.required() })),
  });
  if (Object.keys(ofPod).length > 0) pod.securityContext = ofPod;
  const unsafe = ofPod.sysctls?.map(({ name }) => name).filter((name) => !SAFE_SYSCTLS.includes(name)) ?? [];
  if (unsafe.length > 0 && draft.context.options.isDryRun)
    service.get('sysctls').warn(`the agents must be started with --allowed-unsafe-sysctls ${unsafe.join()}`);
  if (service.get('pid').choice('host')) pod.hostPID = true;
  if (service.get('ipc').choice('host', 'private', 'shareable') === 'host') pod.hostIPC = true;
  // The pod's own first process then reaps orphans, and signals have their default effect on the program.
  if (service.get('init').flag() && !pod.hostPID) pod.shareProcessNamespace = true;
  const runtime = service.get('runtime').text();
  if (runtime && runtime !== 'runc') pod.runtimeClassName = runtime;
}

/** Docker takes 0 and -1 for no limit. */
const limitIn = (field: Field) => (field.text() === '-1' ? undefined : field.integer() || undefined);

/** `stop_signal`, `pids_limit` and `ulimits`. After the capabilities. */
export function addProcessSettings(draft: Draft): void {
  const { service, container } = draft;
  const signal = service.get('stop_signal').text();
  if (signal !== undefined) {
    if (!signalNumberOf(signal)) throw service.get('stop_signal').error(`${quote(signal)} is not a signal`);
    draft.podAnnotations[STOP_SIGNAL] = signal;
  }
  const [pids] = [service.get('deploy').get('resources').get('limits').get('pids'), service.get('pids_limit')]
    .map(limitIn)
    .filter(Boolean);
  if (pids) draft.podAnnotations[PIDS_LIMIT] = String(pids);
  for (const [name, limit] of service.get('ulimits').entries()) {
    if (!ULIMIT_NAMES.includes(name)) throw limit.error(`it is not one of ${ULIMIT_NAMES.join(', ')}`);
    const [soft = -1, hard = -1] = (limit.isMapping ? [limit.get('soft'), limit.get('hard')] : [limit, limit]).map(
      (field) => (field.required() === '-1' ? -1 : field.integer(0, 10 ** 15 - 1)),
    );
    if (hard >= 0 && (soft < 0 || soft > hard)) throw limit.error('the soft limit is above the hard one');
    if (mayHaveUlimit(name, container.securityContext)) draft.annotate(ULIMITS, `${name}=${soft}:${hard}`);
    else limit.warn('has no effect without SYS_NICE in cap_add');
  }
}

/** An administrator who offers a device has chosen the machines for it, and a deployed service keeps its pod. */
function isOffered({ context: { options } }: Draft, resource: string): boolean {
  const nodes = options.machines?.nodes;
  if (nodes) return nodes.some(({ status }) => Number(status?.allocatable?.[resource]));
  return (options.existing ?? []).some((one) => {
    const { initContainers = [], containers = [] } = templateOf(one)?.spec ?? {};
    return [...initContainers, ...containers].some(({ resources }) => resources?.limits?.[resource]);
  });
}

/**
 * Devices are requested, not mounted: the scheduler then picks a machine that has them, and the container needs no
 * privileges.
 */
function devicesOf(draft: Draft): Record<string, string> {
  const { service } = draft;
  const wanted: Record<string, string> = {};
  const { privileged, capabilities } = draft.container.securityContext ?? {};
  const added = privileged ? ['ALL'] : (capabilities?.add ?? []);
  const request = (field: Field, resource: string, count: number, advice: string) => {
    if (draft.context.options.isDryRun && !isOffered(draft, resource))
      field.warn(`a node must offer the device ${resource}: ${advice}`);
    wanted[resource] = String(count);
    draft.devices.set(resource, advice);
    draft.isExclusive = true;
  };
  for (const device of service.get('devices').items()) {
    const source = device.get('source').required();
    const target = device.get('target').text() ?? source;
    const permissions = device.get('permissions').text() ?? 'rwm';
    if (!permissions.startsWith('rw'))
      device.warn(`the permissions ${quote(permissions)} have no effect: a device can be read and written`, 'exposure');
    if (source.startsWith('/')) {
      const name = objectName(posix.relative('/dev', source));
      const line = `${name}=${source}${target === source ? '' : ` as=${target}`}`;
      const capability = target === source ? KERNEL_DEVICES.get(source) : undefined;
      if (capability && mayHaveDevice(source, added) && !isOffered(draft, `skein.dev/${name}`)) {
        draft.annotate(DEVICES, source);
        draft.isExclusive = true;
        continue;
      }
      const advice = `add ${quote(line)} to the setting devices of the machine that has it`;
      request(device, `skein.dev/${name}`, 1, capability ? `${advice}, or ${capability} to cap_add` : advice);
    } else request(device, source.split('=', 1)[0] ?? source, 1, "install the vendor's CDI file or device plugin");
  }
  const reserved = service.get('deploy').get('resources').get('reservations').get('devices').items();
  for (const gpu of [...reserved, ...service.get('gpus').oneOrMore()]) {
    const count = gpu.isMapping ? gpu.get('count') : gpu;
    if (gpu.isMapping) {
      gpu.get('driver').choice('nvidia');
      gpu.get('capabilities').texts();
    }
    const isAll = !count.isSet || ['all', '-1'].includes(count.required());
    if (isAll) gpu.warn('the service gets one GPU; give a count for more');
    request(
      gpu,
      GPU,
      isAll ? 1 : (count.integer(1) ?? 1),
      "install NVIDIA's container toolkit on the machine that has the GPU",
    );
  }
  return wanted;
}

export function addResources(draft: Draft): void {
  const { service, container } = draft;
  const resources = service.get('deploy').get('resources');
  const cpu = (...fields: Field[]) =>
    fields
      .map((one) => one.number())
      .filter(Boolean)
      .map((cores = 0) => `${Math.ceil(cores * 1000)}m`)[0];
  const memory = (...fields: Field[]) =>
    fields
      .map((one) => one.bytes())
      .filter(Boolean)
      .map((bytes = 0) => sizeText(bytes))[0];
  const [quota, period = 100_000] = [service.get('cpu_quota'), service.get('cpu_period')].map(limitIn);
  const byQuota = quota === undefined ? undefined : `${Math.ceil((quota * 1000) / period)}m`;
  const limited = present({
    cpu: cpu(resources.get('limits').get('cpus'), service.get('cpus')) ?? byQuota,
    memory: memory(resources.get('limits').get('memory'), service.get('mem_limit')),
  });
  // A limit reserves nothing in Docker; in Kubernetes it would without a request.
  const requests = present({
    cpu: cpu(resources.get('reservations').get('cpus')) ?? (limited.cpu && '0'),
    memory:
      memory(resources.get('reservations').get('memory'), service.get('mem_reservation')) ?? (limited.memory && '0'),
  });
  const limits = { ...limited, ...devicesOf(draft) };
  const both = Object.entries({ limits, requests }).filter(([, amounts]) => Object.keys(amounts).length > 0);
  if (both.length > 0) container.resources = Object.fromEntries(both);
}
