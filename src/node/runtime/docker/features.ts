/** What an engine can and how it is set up, as far as it changes what is asked of it. */
import type { DockerEngine } from './engine.js';

export interface EngineFeatures {
  /** Users of containers are others on the host (`userns-remap`). */
  readonly remapsUsers: boolean;
  readonly seLinux: boolean;
  /** Read-only mounts are so with all below them (since API 1.44). */
  readonly recursiveReadOnly: boolean;
  /** systemd keeps the control groups. */
  readonly bySystemd: boolean;
  readonly cgroupV2?: boolean;
  /** Where it keeps images and containers. */
  readonly directory?: string | undefined;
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
}

export async function readFeatures(engine: DockerEngine): Promise<EngineFeatures> {
  const { SecurityOptions, CgroupDriver, CgroupVersion, DockerRootDir } = await engine.json<Info>('GET', '/info');
  const has = (name: string) => SecurityOptions?.some((option) => option.split(',').includes(`name=${name}`)) ?? false;
  return {
    remapsUsers: has('userns'),
    seLinux: has('selinux'),
    recursiveReadOnly: (await engine.apiMinor()) >= 44,
    bySystemd: CgroupDriver === 'systemd',
    cgroupV2: CgroupVersion === '2',
    directory: DockerRootDir,
  };
}
