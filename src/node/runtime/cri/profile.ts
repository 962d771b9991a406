/**
 * What a CRI runtime is and can do. Newer runtimes say it in fields of the protocol; containerd 1.6 and 1.7 only show
 * their configuration in the verbose status.
 */
import { isRecord } from '../../../base/is-record.js';
import { RuntimeError, type RuntimeFeatures } from '../runtime.js';
import { CRI, SYSTEMD_DRIVER, type Status } from './api.js';
import { isUnimplemented, type CriClient } from './client.js';

export interface CniDirectories {
  readonly bin: string;
  readonly conf: string;
}

export interface Profile {
  /** `containerd`, `cri-o` */
  readonly name: string;
  readonly version: string;
  /** Its cgroup driver is systemd. */
  readonly bySystemd: boolean;
  /** It reads CDI files itself. */
  readonly cdi: boolean;
  readonly cni: CniDirectories;
  readonly features: RuntimeFeatures;
}

export const NO_FEATURES: RuntimeFeatures = {
  userNamespaces: false,
  recursiveReadOnly: false,
  imageVolumes: false,
  strictGroups: false,
  resize: true,
  podLimits: false,
};

/** A value in one of the JSON documents of a verbose answer; undefined where the runtime has none. */
export function infoReader(document: string | undefined): (...path: string[]) => unknown {
  let root: unknown;
  try {
    root = JSON.parse(document ?? '');
  } catch {
    // The protocol does not say what is in there.
  }
  return (...path) => path.reduce((value, key) => (isRecord(value) ? value[key] : undefined), root);
}

/** Strips what a distribution adds to the version. */
export const plainVersion = (version: string): string => version.replace(/^v/, '').split(/[~+]/)[0] ?? version;

const textOr = (value: unknown, otherwise: string): string =>
  typeof value === 'string' && value !== '' ? value : otherwise;

/** Pure. `cgroupDriver` is undefined for a runtime without the call `RuntimeConfig`. */
export function profileOf(
  { name, version }: { readonly name: string; readonly version: string },
  status: Status,
  cgroupDriver: number | undefined,
): Profile {
  const config = infoReader(status.info['config']);
  const configured = config('containerd', 'runtimes');
  const defaultHandler = textOr(config('containerd', 'defaultRuntimeName'), 'runc');
  const handlers = [...status.handlers.map((one) => one.name), ...Object.keys(isRecord(configured) ? configured : {})];
  const binDirs = config('cni', 'binDirs');
  return {
    name,
    version: plainVersion(version),
    bySystemd:
      cgroupDriver === undefined
        ? name === 'cri-o' || config('containerd', 'runtimes', defaultHandler, 'options', 'SystemdCgroup') === true
        : cgroupDriver === SYSTEMD_DRIVER,
    cdi: name === 'cri-o' || config('enableCDI') === true,
    cni: {
      bin: textOr(config('cni', 'binDir'), textOr(Array.isArray(binDirs) ? binDirs[0] : '', '/opt/cni/bin')),
      conf: textOr(config('cni', 'confDir'), '/etc/cni/net.d'),
    },
    features: {
      ...NO_FEATURES,
      recursiveReadOnly: status.handlers.find((one) => one.name === '')?.features?.recursiveReadOnly ?? false,
      strictGroups: status.features?.strictGroups ?? false,
      // The pod's cgroup is found through the sandbox's process, which CRI-O does not start.
      podLimits: name === 'containerd',
      handlers: [...new Set(handlers)].filter((one) => one !== '').toSorted(),
    },
  };
}

export async function readProfile(client: CriClient, timeoutMs: number): Promise<Profile> {
  const version = await client.call(CRI.version, {}, { timeoutMs }).catch((cause: unknown) => {
    if (!isUnimplemented(cause)) throw cause;
    const text = 'it does not serve CRI v1; for containerd, take "cri" out of disabled_plugins in its config.toml';
    throw new RuntimeError('ERR_RUNTIME', text, { cause });
  });
  const status = await client.call(CRI.status, { verbose: true }, { timeoutMs });
  const config = await client.call(CRI.runtimeConfig, {}, { timeoutMs }).catch((error: unknown) => {
    if (!isUnimplemented(error)) throw error;
  });
  return profileOf(version, status, config?.linux?.cgroupDriver);
}

/** Why the runtime cannot start pods now; undefined when it can. */
export async function readinessProblem(client: CriClient, timeoutMs: number): Promise<string | undefined> {
  const { status } = await client.call(CRI.status, {}, { timeoutMs });
  const unmet = status?.conditions.find(
    (one) => !one.status && (one.type === 'RuntimeReady' || one.type === 'NetworkReady'),
  );
  return unmet && `${unmet.type}=false reason:${unmet.reason} message:${unmet.message}`;
}
