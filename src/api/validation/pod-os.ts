/** Rules of `spec.os` and of the settings that belong to one operating system. */
import { dns1123Subdomain } from '../names.js';
import type { PodSpec, WindowsSecurityContextOptions } from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

/** The Linux-only fields of the security contexts of pods and containers. */
const LINUX_ONLY = [
  'appArmorProfile seLinuxOptions seLinuxChangePolicy seccompProfile fsGroup fsGroupChangePolicy sysctls',
  'supplementalGroups supplementalGroupsPolicy capabilities readOnlyRootFilesystem privileged',
  'allowPrivilegeEscalation procMount runAsUser runAsGroup',
].flatMap((names) => names.split(' '));

const NOT_ON_WINDOWS = 'cannot be set for a windows pod';
const MAX_USER_NAME = 104;
const MAX_CREDENTIAL_BYTES = 64 * 1024;

/** `user` or `domain\user`. */
function userNameProblem(name: string): string | undefined {
  if (name === '') return 'runAsUserName cannot be an empty string';
  const [user = '', _domain, extra] = name.split('\\').toReversed();
  if (extra !== undefined) return 'runAsUserName cannot contain more than one backslash';
  if (user === '') return "runAsUserName's User cannot be empty";
  if (user.length > MAX_USER_NAME)
    return `runAsUserName's User length must not be longer than ${MAX_USER_NAME} characters`;
  if (!/["/:;|=,+*?<>@[\]]/.test(user)) return undefined;
  return `runAsUserName's User cannot contain the following characters: "/\\:;|=,+*?<>@[]`;
}

function validateWindowsOptions(errors: FieldErrors, at: string, options: Sent<WindowsSecurityContextOptions>): void {
  const { gmsaCredentialSpec, gmsaCredentialSpecName, runAsUserName } = options;
  errors.givenName(`${at}.gmsaCredentialSpecName`, gmsaCredentialSpecName, dns1123Subdomain);
  if (gmsaCredentialSpec === '') {
    errors.invalid(`${at}.gmsaCredentialSpec`, '', 'gmsaCredentialSpec cannot be an empty string');
  } else if ((gmsaCredentialSpec?.length ?? 0) > MAX_CREDENTIAL_BYTES) {
    errors.invalid(`${at}.gmsaCredentialSpec`, gmsaCredentialSpec, 'gmsaCredentialSpec size must be under 64 KiB');
  }
  const problem = runAsUserName === undefined ? undefined : userNameProblem(runAsUserName);
  if (problem) errors.invalid(`${at}.runAsUserName`, runAsUserName, problem);
}

/** `containers` has each container's path and its own `hostProcess`. */
function validateHostProcess(
  errors: FieldErrors,
  at: string,
  spec: Sent<PodSpec>,
  containers: readonly (readonly [string, boolean | undefined])[],
): void {
  const ofPod = spec.securityContext?.windowsOptions?.hostProcess;
  for (const [holder, own] of containers) {
    if (ofPod === undefined || own === undefined || own === ofPod) continue;
    const detail = `pod hostProcess value must be identical if both are specified, was ${ofPod}`;
    errors.invalid(`${holder}.securityContext.windowsOptions.hostProcess`, own, detail);
  }
  const count = containers.filter(([, own]) => own ?? ofPod).length;
  if (count === 0) return;
  if (count < containers.length)
    errors.invalid(
      at,
      '',
      'If pod contains any hostProcess containers then all containers must be HostProcess containers',
    );
  if (spec.hostNetwork !== true)
    errors.invalid(`${at}.hostNetwork`, false, 'hostNetwork must be true if pod contains any hostProcess containers');
}

export function validateOs(errors: FieldErrors, at: string, spec: Sent<PodSpec>): void {
  const os = spec.os?.name;
  if (spec.os !== undefined && errors.present(`${at}.os.name`, os)) errors.oneOf(`${at}.os`, os, ['linux', 'windows']);
  const holders = (['containers', 'initContainers', 'ephemeralContainers'] as const).flatMap((list) =>
    (spec[list] ?? []).map(({ securityContext }, index) => [`${at}.${list}[${index}]`, securityContext] as const),
  );
  for (const [holder, context] of [[at, spec.securityContext] as const, ...holders]) {
    if (context === undefined) continue;
    const field = `${holder}.securityContext`;
    if (os === 'windows') {
      for (const name of LINUX_ONLY) if (name in context) errors.forbidden(`${field}.${name}`, NOT_ON_WINDOWS);
    }
    if (context.windowsOptions === undefined) continue;
    validateWindowsOptions(errors, `${field}.windowsOptions`, context.windowsOptions);
    if (os === 'linux') errors.forbidden(`${field}.windowsOptions`, 'windows options cannot be set for a linux pod');
  }
  validateHostProcess(
    errors,
    at,
    spec,
    holders.map(([holder, context]) => [holder, context?.windowsOptions?.hostProcess]),
  );
  if (os !== 'windows') return;
  for (const name of ['hostUsers', 'shareProcessNamespace'] as const) {
    if (spec[name] !== undefined) errors.forbidden(`${at}.${name}`, NOT_ON_WINDOWS);
  }
  for (const name of ['hostPID', 'hostIPC'] as const) if (spec[name]) errors.forbidden(`${at}.${name}`, NOT_ON_WINDOWS);
}
