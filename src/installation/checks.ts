/** Preflight checks: what a machine needs to run an agent, and the command that installs what is missing. */
import { readFile, statfs } from 'node:fs/promises';
import { hostname, release, totalmem } from 'node:os';
import { dirname } from 'node:path';
import { existsSync } from 'node:fs';
import type { Command } from '../platform/host/command.js';
import { LEAST_VERSIONS, versionProblem, type VersionedProgram } from '../platform/host/program-versions.js';
import { buildahArchivePath } from '../platform/host/native.js';
import { NO_OWN_BUILDAH, PROGRAM_GROUPS, type ProgramGroup } from '../platform/host/programs.js';
import { kernelVersions } from '../platform/host/kernel-versions.js';
import { kernelHasWireguard } from '../node/network/wireguard/device.js';
import { DOCKER_SNAP_PROBLEM } from './docker-snap.js';
import { iptablesProblem, modulesPackage } from './iptables-support.js';
import { isKernelAtLeast, judgeKernel } from './kernel.js';
import { installCommand, onEnterpriseLinux, type Distribution } from './packages.js';
import { wireguardProblem } from './wireguard-trial.js';

export interface EngineFacts {
  /** `Docker Engine` */
  readonly name: string;
  /** Debian's name of what brings it; absent for a CRI runtime, which is the operator's choice. */
  readonly package?: string;
  /** Why none answers; undefined when one does. */
  readonly problem: string | undefined;
  readonly isSnap?: boolean;
}

export interface MachineFacts extends Distribution {
  readonly isRoot: boolean;
  readonly hostname: string;
  readonly memoryBytes: number;
  readonly freeDiskBytes: number;
  readonly freeDiskShare: number;
  /** Programs that were not found in the PATH. */
  readonly missing: readonly string[];
  /** For each program that is installed but too old, a sentence that says so. */
  readonly outdated?: readonly string[];
  readonly lacksBuildah?: boolean;
  /** Why an installed WireGuard cannot be set up. */
  readonly wireguardProblem?: string | undefined;
  /** Undefined for a witness, which runs no pods. */
  readonly engine: EngineFacts | undefined;
  readonly hasSystemd: boolean;
  readonly hasNetwork: boolean;
  readonly hasMemoryCgroup: boolean;
  readonly kernel: string;
  /** Why the kernel refuses iptables rules, and the RHEL family's package of its modules. */
  readonly iptables?: { readonly problem: string; readonly modulesPackage: string } | undefined;
  /** Firewalls of the distribution that are on. */
  readonly firewalls: readonly string[];
  readonly networkd: 'off' | 'on' | 'keeps our routes';
}

export interface Finding {
  readonly level: 'ok' | 'warning' | 'error';
  readonly text: string;
  /** A command or a sentence that fixes it. */
  readonly remedy?: string;
  /** Debian's names of packages that fix it. */
  readonly packages?: readonly string[];
  /** The packages protect pods, so every installation brings them. */
  readonly protects?: true;
}

const CHECKED: readonly ProgramGroup[] = PROGRAM_GROUPS.filter(
  ({ need }) => need !== 'on demand' && need !== 'if present',
);

const PORTS = 'TCP 6443, 7443 and 10250 and UDP 7444';
const WITNESS_PORTS = 'TCP 7443';
const GIB = 2 ** 30;

/** Pure. In the order of a list that people read. */
export function judge(facts: MachineFacts): Finding[] {
  const findings: Finding[] = [];
  const add = (ok: boolean, level: Finding['level'], good: string, bad: string, more: Partial<Finding> = {}) =>
    findings.push(ok ? { level: 'ok', text: good } : { level, text: bad, ...more });
  const { engine } = facts;

  add(facts.isRoot, 'error', 'this user is root', 'this user is not root', { remedy: 'run it with sudo' });
  add(facts.hasSystemd, 'error', 'systemd is running', 'systemd is not running, so nothing would start the agent', {
    remedy: 'run `skein agent` from your service manager',
  });
  if (engine) findings.push(...judgeForPods(facts, engine));
  add(facts.hasNetwork, 'error', 'the machine has an address', 'the machine has only a loopback address', {
    remedy: 'connect it to the cluster network',
  });
  const name = facts.hostname.toLowerCase();
  add(
    /^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(name) && name !== 'localhost',
    'warning',
    `the node name will be ${name}`,
    `the host name "${facts.hostname}" is not a valid, unique node name`,
    { remedy: 'set one: hostnamectl hostname NAME, or --name NAME' },
  );
  add(
    !engine || facts.memoryBytes >= GIB * 0.9,
    'warning',
    'there is enough memory',
    'there is less than 1 GiB of memory',
    {
      remedy: 'an agent takes about 150 MiB; pods need the rest',
    },
  );
  add(
    !engine || (facts.freeDiskBytes >= 2 * GIB && facts.freeDiskShare >= 0.1),
    'warning',
    'there is enough disk space',
    'less than 2 GiB or 10 % of the disk is free',
    {
      remedy: 'pods are not started on a node whose disk is nearly full: free some space or choose another --data-dir',
    },
  );
  for (const firewall of facts.firewalls) {
    add(
      false,
      'warning',
      '',
      `${firewall} is on: the other machines must reach ${engine ? PORTS : WITNESS_PORTS} here`,
      {
        remedy:
          firewall === 'ufw'
            ? 'ufw allow from NETWORK-OF-THE-MACHINES'
            : 'firewall-cmd --permanent --zone=trusted --add-source=NETWORK-OF-THE-MACHINES && firewall-cmd --reload',
      },
    );
  }
  return findings;
}

function judgeForPods(facts: MachineFacts, engine: EngineFacts): Finding[] {
  const { missing } = facts;
  const lacks = (level: Finding['level'], text: string, packages: readonly string[]): Finding => ({
    level,
    text,
    remedy: installCommand(facts, packages),
    packages,
  });
  const absent = CHECKED.map((group) => ({
    ...group,
    names: group.names.filter((name) => missing.includes(name)),
  })).filter(({ names }) => names.length > 0);
  const required = absent.filter(({ need }) => need === 'required');
  const lacking = required.flatMap(({ names }) => names);
  const packages = required.flatMap((group) => group.packages);
  return [
    lacking.length === 0
      ? { level: 'ok', text: 'the required programs are installed' }
      : lacks('error', `programs are missing: ${lacking.join(', ')}`, packages),
    ...judgeIptables(facts),
    judgeEngine(facts, engine),
    facts.hasMemoryCgroup ? { level: 'ok', text: 'the memory cgroup is enabled' } : NO_MEMORY_CGROUP,
    judgeKernel(facts.kernel),
    ...absent
      .filter(({ need }) => need !== 'required')
      .map(({ names, without, need, packages: own }) => ({
        ...lacks('warning', `${names.join(', ')} ${names.length > 1 ? 'are' : 'is'} missing: ${without}`, own),
        ...(need === 'protecting' && { protects: true as const }),
      })),
    ...(facts.outdated ?? []).map((text): Finding => ({ level: 'warning', text, remedy: NEWER_VERSION })),
    ...judgeWireguard(facts),
    ...judgeBuilds(facts),
  ];
}

const NEWER_VERSION = "install a newer one, from your distribution's backports or from the program's makers";

function judgeBuilds({ lacksBuildah, kernel }: MachineFacts): Finding[] {
  const { text, remedy } = NO_OWN_BUILDAH;
  if (lacksBuildah) return [{ level: 'warning', text: `${text}, so this machine cannot build images`, remedy }];
  return isKernelAtLeast(kernel, 5, 11) ? [] : [OLD_KERNEL];
}

/** Some distributions have added the feature to older kernels. */
const OLD_KERNEL: Finding = {
  level: 'warning',
  text: 'builds may fail here, because they need overlayfs in a user namespace',
  remedy: 'if this machine is to build images, install Linux 5.11 or later',
};

function judgeWireguard({ wireguardProblem: problem }: MachineFacts): Finding[] {
  if (problem === undefined) return [];
  const text = `WireGuard cannot be set up, so pods will not reach those of other machines: ${problem}`;
  const remedy =
    'look for denials of AppArmor or SELinux in `journalctl -k`; with wireguard-go, wg must be allowed /run/wireguard/';
  return [{ level: 'warning', text, remedy }];
}

function judgeIptables({ iptables, isEnterpriseLinux }: MachineFacts): Finding[] {
  if (!iptables) return [];
  const remedy = isEnterpriseLinux
    ? `dnf install -y ${iptables.modulesPackage}`
    : 'install the netfilter modules of the running kernel (nft_compat, xt_comment and others); after a kernel update, reboot';
  return [{ level: 'error', text: `the kernel refuses iptables rules: ${iptables.problem}`, remedy }];
}

function judgeEngine(distribution: Distribution, engine: EngineFacts): Finding {
  const packages = engine.package === undefined ? [] : [engine.package];
  const install = installCommand(distribution, packages);
  // No packages are listed: --with-docker must not install a second engine beside the snap.
  if (engine.isSnap) return { level: 'error', text: DOCKER_SNAP_PROBLEM, remedy: `snap remove docker && ${install}` };
  if (engine.problem === undefined) return { level: 'ok', text: `${engine.name} is running` };
  const remedy = packages.length > 0 ? install : 'start CRI-O or containerd, and name its socket with --cri-endpoint';
  return { level: 'error', text: `no ${engine.name} answers: ${engine.problem}`, remedy, packages };
}

const NO_MEMORY_CGROUP: Finding = {
  level: 'warning',
  text: 'the memory cgroup is disabled: memory limits and `kubectl top` will not work',
  remedy:
    'add cgroup_enable=memory to the kernel command line and reboot (Raspberry Pi OS: at the end of the line in /boot/firmware/cmdline.txt)',
};

/** cgroup v2 lists its controllers in one file; v1 mounts a directory for each. */
export async function hasMemoryCgroup(root = '/sys/fs/cgroup'): Promise<boolean> {
  const controllers = await readFile(`${root}/cgroup.controllers`, 'utf8').catch(() => undefined);
  return controllers?.split(/\s/).includes('memory') ?? existsSync(`${root}/memory/memory.limit_in_bytes`);
}

const inPath = (name: string, path: string) =>
  [...path.split(':'), '/usr/sbin', '/sbin'].some((dir) => dir !== '' && existsSync(`${dir}/${name}`));

/** Only root with iproute2 can test WireGuard; otherwise the presence of the module's file must suffice. */
async function kernelOffersWireguard(command: Command): Promise<boolean> {
  if (existsSync('/sys/module/wireguard') || (await kernelHasWireguard(command).catch(() => false))) return true;
  const modules = await readFile(`/lib/modules/${release()}/modules.dep`, 'utf8').catch(() => '');
  return modules.includes('/wireguard.ko');
}

/** A program that is missing, or does not say its version, is not among them. */
export async function outdatedPrograms(command: Command): Promise<string[]> {
  const problems = (Object.keys(LEAST_VERSIONS) as VersionedProgram[]).map(async (program) => {
    const result = await command.run(program, LEAST_VERSIONS[program].args).catch(() => undefined);
    return result && versionProblem(program, result.stdout);
  });
  return (await Promise.all(problems)).filter((problem) => problem !== undefined);
}

/** Some programs are needed only on some machines. */
async function missingPrograms(
  command: Command,
  path: string,
  engine: EngineFacts,
  servesIngress: boolean,
): Promise<string[]> {
  const absent = CHECKED.flatMap(({ names }) => names).filter((name) => !inPath(name, path));
  const appArmor = await readFile('/sys/module/apparmor/parameters/enabled', 'utf8').catch(() => 'N');
  const isNeeded: Readonly<Record<string, boolean>> = {
    haproxy: servesIngress,
    // The engine's package includes the client before Debian 13, so only an installed engine can lack it.
    docker: engine.package === 'docker.io' && inPath('dockerd', path),
    apparmor_parser: appArmor.startsWith('Y'),
    'wireguard-go': absent.includes('wireguard-go') && !(await kernelOffersWireguard(command)),
  };
  return absent.filter((name) => isNeeded[name] ?? true);
}

export async function readMachine(
  command: Command,
  {
    path,
    dataDir,
    engine,
    hasNetwork,
    servesIngress,
  }: {
    readonly path: string;
    readonly dataDir: string;
    readonly engine: EngineFacts | undefined;
    readonly hasNetwork: boolean;
    readonly servesIngress: boolean;
  },
): Promise<MachineFacts> {
  let place = dataDir;
  while (!existsSync(place)) place = dirname(place);
  const disk = await statfs(place);
  const active = async (unit: string) => {
    try {
      return (await command.run('systemctl', ['is-active', '--quiet', unit])).code === 0;
    } catch {
      return false;
    }
  };
  const [ufw, firewalld, networkd] = await Promise.all(['ufw', 'firewalld', 'systemd-networkd'].map(active));
  const ufwOn =
    ufw === true &&
    (await command.run('env', ['LC_ALL=C', 'LANGUAGE=C', 'ufw', 'status']).catch(() => undefined))?.stdout.includes(
      'Status: active',
    ) === true;
  const problem = engine && (await iptablesProblem(command));
  const isRoot = process.getuid?.() === 0;
  return {
    isRoot,
    hostname: hostname(),
    memoryBytes: totalmem(),
    freeDiskBytes: disk.bavail * disk.bsize,
    freeDiskShare: disk.bavail / Math.max(1, disk.blocks),
    missing: engine ? await missingPrograms(command, path, engine, servesIngress) : [],
    outdated: engine ? await outdatedPrograms(command) : [],
    lacksBuildah: buildahArchivePath(process.arch) === undefined,
    wireguardProblem: engine && isRoot ? await wireguardProblem(command) : undefined,
    engine,
    hasSystemd: existsSync('/run/systemd/system'),
    hasNetwork,
    packageManager: ['apt-get', 'dnf', 'zypper', 'yum'].find((name) => inPath(name, path)),
    isEnterpriseLinux: await onEnterpriseLinux(),
    iptables: problem === undefined ? undefined : { problem, modulesPackage: modulesPackage() },
    hasMemoryCgroup: await hasMemoryCgroup(),
    kernel: kernelVersions(),
    firewalls: [...(ufwOn ? ['ufw'] : []), ...(firewalld === true ? ['firewalld'] : [])],
    networkd: networkd === true ? 'on' : 'off',
  };
}
