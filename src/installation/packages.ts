/** Installs what a machine lacks, or names the command that does. Packages go by their Debian names. */
import { readFile } from 'node:fs/promises';
import type { Clock } from '../base/clock.js';
import { poll } from '../base/poll.js';
import { runOrThrow, type Command } from '../platform/host/command.js';

export interface Distribution {
  /** `apt-get`, `dnf`, `zypper`, `yum`, or undefined. */
  readonly packageManager: string | undefined;
  /**
   * RHEL or a rebuild of it: no Docker Engine and no btrfs among its packages, and no /usr/local/bin in sudo's PATH.
   */
  readonly isEnterpriseLinux: boolean;
}

const RPM_NAMES: Readonly<Record<string, string>> = {
  'docker.io': 'docker',
  conntrack: 'conntrack-tools',
  'iputils-arping': 'iputils',
  apparmor: 'apparmor-parser',
  'util-linux-extra': 'util-linux',
  mount: 'util-linux',
  dash: 'bash',
  'libc-bin': 'glibc',
  'openssh-client': 'openssh-clients',
};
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

// A machine that has just started updates itself, and holds apt's lock meanwhile.
const APT = ['DEBIAN_FRONTEND=noninteractive', 'apt-get', '-q', '-y', '-o', 'DPkg::Lock::Timeout=600'];
const APT_OPTIONS = { timeoutMs: 900_000 };
const LOCK_MS = 600_000;

interface Deps {
  readonly command: Command;
  readonly clock: Pick<Clock, 'monotonicMs' | 'sleep'>;
}

/** apt's own timeout does not cover the lock of the package lists. */
function updateLists({ command, clock }: Deps): Promise<unknown> {
  return poll(clock, 2_000, LOCK_MS, (isLate) =>
    runOrThrow(command, 'env', ['LC_ALL=C', ...APT, 'update'], APT_OPTIONS).catch((error: Error) => {
      if (isLate() || !error.message.includes('Could not get lock')) throw error;
      return undefined;
    }),
  );
}

/** Installs the packages of these findings, with the package manager that their remedies name. */
export async function installFindings(
  deps: Deps,
  findings: readonly { readonly remedy?: string; readonly packages?: readonly string[] }[],
): Promise<void> {
  const lines = findings.map(({ remedy = '' }) => remedy.split(' '));
  if (lines.some(([program]) => program === 'apt-get'))
    return installWithApt(
      deps,
      findings.flatMap(({ packages = [] }) => packages),
    );
  for (const [program = '', ...args] of lines) {
    if (program !== 'dnf' && program !== 'yum' && program !== 'zypper')
      throw new Error('there is no known package manager');
    await runOrThrow(deps.command, program, args, APT_OPTIONS);
  }
}

/** Installs as many of the packages as apt can get, and throws if any is left. */
export async function installWithApt(deps: Deps, packages: readonly string[]): Promise<void> {
  const { command } = deps;
  const install = [...APT, 'install', '--no-install-recommends'];
  const succeeds = async (...args: readonly string[]) =>
    (await command.run('env', [...install, ...args], APT_OPTIONS)).code === 0;
  if (await succeeds(...packages)) return;
  // The update runs only now: without a network it takes minutes, and the packages may be available anyway.
  await updateLists(deps);
  if (await succeeds(...packages)) return;
  // apt installs nothing if the distribution lacks one of them.
  const offered: string[] = [];
  for (const name of packages) if (await succeeds('--simulate', name)) offered.push(name);
  if (offered.length < packages.length) await succeeds(...offered);
  await runOrThrow(command, 'env', [...install, ...packages], APT_OPTIONS);
}
