/**
 * Pods that ask for what this node does not allow or have: sysctls that reach beyond the pod, and AppArmor profiles on
 * a kernel without it. The kubelet refuses them for good, in upstream's words.
 */
import { readFileSync } from 'node:fs';
import { SAFE_SYSCTLS } from '../../api/safe-sysctls.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Verdict } from './plan.js';
import { podContainers } from './pod-model.js';
import { appArmorProfile } from './security.js';

export interface NodeSecurity {
  readonly appArmor: boolean;
  /** Names, or beginnings that end in `*`, of sysctls allowed beside the safe ones. */
  readonly allowedUnsafeSysctls: readonly string[];
}

export const PLAIN_NODE: NodeSecurity = { appArmor: false, allowedUnsafeSysctls: [] };

/** Sysctls that a namespace of the pod holds: others cannot be set for it at all. */
const NAMESPACES: readonly (readonly [beginning: string, namespace: 'ipc' | 'net'])[] = [
  ['kernel.shm', 'ipc'],
  ['kernel.msg', 'ipc'],
  ['kernel.sem', 'ipc'],
  ['fs.mqueue.', 'ipc'],
  ['net.', 'net'],
];

/** sysctl(8) takes slashes for dots, and then dots for slashes. */
export function sysctlName(name: string): string {
  const first = /[./]/.exec(name)?.[0];
  return first === '/' ? name.replace(/[./]/g, (char) => (char === '/' ? '.' : '/')) : name;
}

/** Undefined when the node can do what the pod asks for. */
export function admitSecurity(pod: Pod, node: NodeSecurity): Verdict | undefined {
  for (const { name } of pod.spec?.securityContext?.sysctls ?? []) {
    const problem = sysctlProblem(pod, sysctlName(name), node.allowedUnsafeSysctls);
    if (problem) return refuse('SysctlForbidden', `forbidden sysctl: ${problem}`);
  }
  const confined = podContainers(pod).some(({ spec }) => {
    const type = appArmorProfile(pod, spec)?.type;
    return type !== undefined && type !== 'Unconfined';
  });
  if (!confined || node.appArmor) return undefined;
  return refuse('AppArmor', 'Cannot enforce AppArmor: AppArmor is not enabled on the host');
}

const refuse = (reason: string, text: string): Verdict => ({
  reason,
  message: `Pod was rejected: ${text}`,
  rejected: true,
});

function sysctlProblem(pod: Pod, name: string, allowed: readonly string[]): string | undefined {
  const matches = (pattern: string) =>
    pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === sysctlName(pattern);
  const namespace = NAMESPACES.find(([beginning]) => name.startsWith(beginning))?.[1];
  if (!namespace || ![...SAFE_SYSCTLS, ...allowed].some(matches)) return `"${name}" not allowlisted`;
  const shared = namespace === 'net' ? pod.spec?.hostNetwork : pod.spec?.hostIPC;
  return shared ? `"${name}" not allowed with host ${namespace} enabled` : undefined;
}

/** Whether this machine's kernel enforces AppArmor. */
export function hasAppArmor(): boolean {
  try {
    return readFileSync('/sys/module/apparmor/parameters/enabled', 'utf8').startsWith('Y');
  } catch {
    return false;
  }
}
