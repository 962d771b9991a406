/** An engine's capabilities and configuration, as far as they affect the requests sent to it. */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { dns1123Label } from '../../../api/names.js';
import type { DockerEngine } from './engine.js';

export interface EngineFeatures {
  /** Users of containers are others on the host (`userns-remap`). */
  readonly remapsUsers: boolean;
  readonly seLinux: boolean;
  /** Read-only mounts are so with all below them (since API 1.44). */
  readonly recursiveReadOnly: boolean;
  /** It mounts images (since API 1.48). */
  readonly imageMounts?: boolean;
  /** It leaves `/etc/hostname` empty where it does not manage the network (since Docker 28, API 1.48). */
  readonly omitsHostname?: boolean;
  /** It keeps layers with the overlay2 driver. */
  readonly overlay2?: boolean;
  /** systemd keeps the control groups. */
  readonly bySystemd: boolean;
  readonly cgroupV2?: boolean;
  /** It passes annotations to the OCI runtime (since API 1.43). */
  readonly annotations?: boolean;
  /** Names of its OCI runtimes. */
  readonly runtimes?: readonly string[];
  /** It reads CDI files. */
  readonly cdi?: boolean;
  /** Where it keeps images and containers. */
  readonly directory?: string | undefined;
  readonly startedAtMs?: number | undefined;
  /** Present when containerd stores the images. Engines before 27 do not report its address. */
  readonly imageStore?: { readonly snapshotter: string; readonly address: string | undefined };
}

export const PLAIN_ENGINE: EngineFeatures = {
  remapsUsers: false,
  seLinux: false,
  recursiveReadOnly: false,
  bySystemd: false,
};

interface Info {
  readonly SecurityOptions?: readonly string[] | null;
  readonly CgroupDriver?: string;
  readonly CgroupVersion?: string;
  readonly DockerRootDir?: string;
  readonly Runtimes?: Readonly<Record<string, unknown>> | null;
  readonly CDISpecDirs?: readonly string[] | null;
  readonly Driver?: string;
  readonly DriverStatus?: readonly (readonly string[])[] | null;
  readonly Containerd?: { readonly Address?: string } | null;
}

/** The API does not tell it, but every start recreates this directory. */
const startTimeOf = (root: string | undefined) =>
  root === undefined
    ? undefined
    : stat(join(root, 'runtimes')).then(
        ({ mtimeMs }) => mtimeMs,
        () => undefined,
      );

export async function readFeatures(engine: DockerEngine): Promise<EngineFeatures> {
  const {
    SecurityOptions,
    CgroupDriver,
    CgroupVersion,
    DockerRootDir,
    CDISpecDirs,
    Runtimes,
    Driver = '',
    DriverStatus,
    Containerd,
  } = await engine.call<Info>((docker) => docker.info());
  const has = (name: string) => SecurityOptions?.some((option) => option.split(',').includes(`name=${name}`)) ?? false;
  const hasImageStore = DriverStatus?.some(([, value]) => value === 'io.containerd.snapshotter.v1');
  return {
    remapsUsers: has('userns'),
    seLinux: has('selinux'),
    recursiveReadOnly: (await engine.apiMinor()) >= 44,
    imageMounts: (await engine.apiMinor()) >= 48,
    omitsHostname: (await engine.apiMinor()) >= 48,
    overlay2: Driver === 'overlay2',
    bySystemd: CgroupDriver === 'systemd',
    cgroupV2: CgroupVersion === '2',
    annotations: (await engine.apiMinor()) >= 43,
    runtimes: Object.keys(Runtimes ?? {}).filter((name) => dns1123Label(name).length === 0),
    cdi: (CDISpecDirs ?? []).length > 0,
    directory: DockerRootDir,
    startedAtMs: await startTimeOf(DockerRootDir),
    ...(hasImageStore ? { imageStore: { snapshotter: Driver, address: Containerd?.Address } } : {}),
  };
}
