/** The command that installs what a machine lacks, on its distribution. Packages go by their Debian names. */
import { readFile } from 'node:fs/promises';

export interface Distribution {
  /** `apt-get`, `dnf`, `zypper`, `yum`, or undefined. */
  readonly packageManager: string | undefined;
  /**
   * RHEL or a rebuild of it: no Docker Engine and no btrfs among its packages, and no /usr/local/bin in sudo's PATH.
   */
  readonly isEnterpriseLinux: boolean;
}

const RPM_NAMES: Readonly<Record<string, string>> = { 'docker.io': 'docker', conntrack: 'conntrack-tools' };
const RED_HAT_NAMES: Readonly<Record<string, string>> = { ...RPM_NAMES, iproute2: 'iproute', procps: 'procps-ng' };
const FROM_DOCKER: Readonly<Record<string, { readonly name: string; readonly unit: string }>> = {
  'docker.io': { name: 'docker-ce', unit: 'docker' },
  containerd: { name: 'containerd.io', unit: 'containerd' },
};
const DOCKER_REPOSITORY = 'https://download.docker.com/linux/rhel/docker-ce.repo';

/** Takes the text of /etc/os-release. Amazon Linux 2 declares itself to be like RHEL, but has its own packages. */
export function isEnterpriseLinux(osRelease: string): boolean {
  const ids = [...osRelease.matchAll(/^ID(?:_LIKE)?=["']?([^"'\n]*)/gm)].flatMap(([, value = '']) => value.split(' '));
  return ids.some((id) => ['rhel', 'centos', 'ol'].includes(id)) && !ids.includes('amzn');
}

export const onEnterpriseLinux = async (): Promise<boolean> =>
  isEnterpriseLinux(await readFile('/etc/os-release', 'utf8').catch(() => ''));

export function installCommand(distribution: Distribution, packages: readonly string[]): string {
  const manager = distribution.packageManager;
  if (manager === undefined) return `install ${packages.map((name) => RPM_NAMES[name] ?? name).join(' ')}`;
  if (distribution.isEnterpriseLinux) {
    const engine = FROM_DOCKER[packages[0] ?? ''];
    if (engine) {
      const repository = `curl -fsSLo /etc/yum.repos.d/docker-ce.repo ${DOCKER_REPOSITORY}`;
      return `${repository} && ${manager} install -y ${engine.name} && systemctl enable --now ${engine.unit}`;
    }
    if (packages.includes('btrfs-progs')) return "install btrfs-progs and a kernel with btrfs: RHEL's has neither";
  }
  const names = manager === 'apt-get' ? {} : manager === 'zypper' ? RPM_NAMES : RED_HAT_NAMES;
  return `${manager} install -y ${packages.map((name) => names[name] ?? name).join(' ')}`;
}
