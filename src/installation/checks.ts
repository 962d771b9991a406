/** What a machine needs to be a peer, and the command that gives it what it lacks. */
import { statfs } from 'node:fs/promises';
import { hostname, totalmem } from 'node:os';
import { dirname } from 'node:path';
import { existsSync } from 'node:fs';
import type { Command } from '../host/command.js';

export interface EngineFacts {
  /** `Docker Engine` */
  readonly name: string;
  /** Debian's name of what brings it. */
  readonly package: string;
  /** Why none answers; undefined when one does. */
  readonly problem: string | undefined;
}

export interface MachineFacts {
  readonly isRoot: boolean;
  readonly hostname: string;
  readonly memoryBytes: number;
  readonly freeDiskBytes: number;
  readonly freeDiskShare: number;
  /** Programs that were looked for and are not in the PATH. */
  readonly missing: readonly string[];
  /** Undefined for a witness, which runs no pods. */
  readonly engine: EngineFacts | undefined;
  readonly hasSystemd: boolean;
  readonly hasNetwork: boolean;
  /** `apt-get`, `dnf`, `zypper`, …, or undefined. */
  readonly packageManager: string | undefined;
  /** Firewalls of the distribution that are on. */
  readonly firewalls: readonly string[];
  readonly networkd: 'off' | 'on' | 'keeps our routes';
}

export interface Finding {
  readonly level: 'ok' | 'warning' | 'error';
  readonly text: string;
  /** A command or a sentence that mends it. */
  readonly remedy?: string;
  /** Debian's names of packages that mend it. */
  readonly packages?: readonly string[];
}

/** Program to the Debian package that has it. */
export const PROGRAMS: Readonly<Record<string, string>> = {
  iptables: 'iptables',
  ip: 'iproute2',
  sysctl: 'procps',
  nsenter: 'util-linux',
};
/** Without these an agent works, with less. */
const USEFUL: Readonly<Record<string, { readonly package: string; readonly without: string }>> = {
  conntrack: { package: 'conntrack', without: 'UDP flows to endpoints that are gone last until they time out' },
  btrfs: { package: 'btrfs-progs', without: 'volumes have no size limits, copies or snapshots' },
};

const PORTS = 'TCP 6443, 7443 and 10250 and UDP 8472';
const WITNESS_PORTS = 'TCP 7443';
const GIB = 2 ** 30;

/** Pure. In the order of a list that people read. */
export function judge(facts: MachineFacts): Finding[] {
  const findings: Finding[] = [];
  const add = (ok: boolean, level: Finding['level'], good: string, bad: string, more: Partial<Finding> = {}) =>
    findings.push(ok ? { level: 'ok', text: good } : { level, text: bad, ...more });
  const { engine } = facts;

  add(facts.isRoot, 'error', 'this user is root', 'this user is not root', { remedy: 'run it with sudo' });
  add(
    facts.hasSystemd,
    'error',
    'systemd runs the services here',
    'systemd does not run here: nothing would start the agent',
    {
      remedy: 'start `skein agent` by the service manager you have',
    },
  );
  if (engine) findings.push(...judgeForPods(facts, engine));
  add(facts.hasNetwork, 'error', 'the machine has an address', 'the machine has no address but loopback', {
    remedy: 'connect it to the network of the others',
  });
  const name = facts.hostname.toLowerCase();
  add(
    /^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(name) && name !== 'localhost',
    'warning',
    `the node will be called ${name}`,
    `the host name "${facts.hostname}" is no good as a node's name`,
    { remedy: 'give it one of its own: hostnamectl hostname NAME, or --name NAME' },
  );
  add(
    !engine || facts.memoryBytes >= GIB * 0.9,
    'warning',
    'there is memory enough',
    'there is less than 1 GiB of memory',
    {
      remedy: 'an agent takes about 150 MiB; pods need the rest',
    },
  );
  add(
    !engine || (facts.freeDiskBytes >= 2 * GIB && facts.freeDiskShare >= 0.1),
    'warning',
    'there is room on the disk',
    'less than 2 GiB or 10 % of the disk is free',
    {
      remedy: 'pods are not started on a node whose disk is nearly full: make room or name another --data-dir',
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

function judgeForPods({ missing, packageManager }: MachineFacts, engine: EngineFacts): Finding[] {
  const lacks = (level: Finding['level'], text: string, packages: readonly string[]): Finding => ({
    level,
    text,
    remedy: installCommand(packageManager, packages),
    packages,
  });
  const lacking = missing.filter((name) => name in PROGRAMS);
  const packages = [...new Set(lacking.map((name) => PROGRAMS[name] ?? name))];
  return [
    lacking.length === 0
      ? { level: 'ok', text: 'iptables, iproute2 and the like are here' }
      : lacks('error', `programs are missing: ${lacking.join(', ')}`, packages),
    engine.problem === undefined
      ? { level: 'ok', text: `a ${engine.name} answers` }
      : lacks('error', `no ${engine.name} answers: ${engine.problem}`, [engine.package]),
    ...Object.entries(USEFUL)
      .filter(([name]) => missing.includes(name))
      .map(([name, useful]) => lacks('warning', `${name} is missing: ${useful.without}`, [useful.package])),
  ];
}

export function installCommand(manager: string | undefined, packages: readonly string[]): string {
  if (manager === 'apt-get') return `apt-get install -y ${packages.join(' ')}`;
  const names = packages
    .join(' ')
    .replace('docker.io', 'docker')
    .replace('iproute2', 'iproute')
    .replace('procps', 'procps-ng');
  return manager === undefined ? `install ${names}` : `${manager} install -y ${names}`;
}

const inPath = (name: string, path: string) =>
  [...path.split(':'), '/usr/sbin', '/sbin'].some((dir) => dir !== '' && existsSync(`${dir}/${name}`));

export async function readMachine(
  command: Command,
  {
    path,
    dataDir,
    engine,
    hasNetwork,
  }: {
    readonly path: string;
    readonly dataDir: string;
    readonly engine: EngineFacts | undefined;
    readonly hasNetwork: boolean;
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
    (await command.run('ufw', ['status']).catch(() => undefined))?.stdout.includes('Status: active') === true;
  return {
    isRoot: process.getuid?.() === 0,
    hostname: hostname(),
    memoryBytes: totalmem(),
    freeDiskBytes: disk.bavail * disk.bsize,
    freeDiskShare: disk.bavail / Math.max(1, disk.blocks),
    missing: [...Object.keys(PROGRAMS), ...Object.keys(USEFUL)].filter((name) => !inPath(name, path)),
    engine,
    hasSystemd: existsSync('/run/systemd/system'),
    hasNetwork,
    packageManager: ['apt-get', 'dnf', 'zypper', 'yum'].find((name) => inPath(name, path)),
    firewalls: [...(ufwOn ? ['ufw'] : []), ...(firewalld === true ? ['firewalld'] : [])],
    networkd: networkd === true ? 'on' : 'off',
  };
}
