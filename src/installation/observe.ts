/** Looks at the machine, for the plans. What cannot be read counts as not there. */
import { existsSync } from 'node:fs';
import { readFile, readlink } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import type { Command } from '../platform/host/command.js';
import type { Program } from '../platform/host/programs.js';
import { ORIGINAL_STATE, COMMAND } from './layout.js';
import { POD_RULE_PRIORITY, ROUTE_PROTOCOL } from '../node/network/model.js';
import { isViewMount } from '../volumes/mounts/kubelet-view.js';
import { KUBELET_DIR, type OriginalState, type Footprint } from './footprint.js';

/** What the agent's network and proxy set, and was otherwise before. */
const SYSCTLS = ['net.ipv4.ip_forward', 'net.ipv4.conf.all.route_localnet', 'net.ipv6.conf.all.forwarding'];

async function outputOf(command: Command, program: Program, ...args: string[]): Promise<string> {
  try {
    const { code, stdout } = await command.run(program, args);
    return code === 0 ? stdout : '';
  } catch {
    return '';
  }
}

async function readSysctls(): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  for (const key of SYSCTLS) {
    const text = await readFile(`/proc/sys/${key.replaceAll('.', '/')}`, 'utf8').catch(() => undefined);
    if (text !== undefined) found.set(key, text.trim());
  }
  return found;
}

const podRulesIn = (rules: string) =>
  rules
    .split('\n')
    .filter((line) => line.startsWith(`${POD_RULE_PRIORITY}:`) && line.includes(` proto ${ROUTE_PROTOCOL}`));

export async function readFootprint(command: Command, dataDir: string): Promise<Footprint> {
  const [v4, v6, tables, links, rules, rules6, mounts, commandLink, sysctls] = await Promise.all([
    outputOf(command, 'iptables-save'),
    outputOf(command, 'ip6tables-save'),
    outputOf(command, 'nft', 'list', 'tables'),
    outputOf(command, 'ip', '-o', 'link', 'show'),
    outputOf(command, 'ip', 'rule', 'show'),
    outputOf(command, 'ip', '-6', 'rule', 'show'),
    readFile('/proc/self/mountinfo', 'utf8'),
    readlink(COMMAND).catch(() => undefined),
    readSysctls(),
  ]);
  return {
    firewalls: new Map([
      ['iptables', v4],
      ['ip6tables', v6],
    ]),
    tables: [...tables.matchAll(/^table (\S+ \S+)$/gm)].map(([, table = '']) => table),
    links: [...links.matchAll(/^\d+: ([^:@\s]+)/gm)].map(([, name = '']) => name),
    ruleTables: [...rules.matchAll(/ lookup (\d+)/g)].map(([, table]) => Number(table)),
    podRules: [...podRulesIn(rules).map(() => '-4'), ...podRulesIn(rules6).map(() => '-6')],
    mounts: mounts
      .split('\n')
      .map((line) =>
        (line.split(' ')[4] ?? '').replaceAll(/\\(\d{3})/g, (_, code: string) =>
          String.fromCodePoint(Number.parseInt(code, 8)),
        ),
      )
      .filter((path) => path.startsWith(`${dataDir}/`) || isViewMount(path, dataDir)),
    commandLink,
    sysctls,
  };
}

export async function readOriginalState(): Promise<OriginalState | undefined> {
  const text = await readFile(ORIGINAL_STATE, 'utf8').catch(() => undefined);
  return text === undefined ? undefined : (JSON.parse(text) as OriginalState);
}

export async function captureOriginalState(images: readonly string[]): Promise<OriginalState> {
  return {
    sysctls: Object.fromEntries(await readSysctls()),
    images,
    networkdDir: existsSync('/etc/systemd/networkd.conf.d'),
    kubeletDir: existsSync(KUBELET_DIR),
  };
}

/** Addresses by device, for messages. */
export const hasNetwork = (): boolean =>
  Object.values(networkInterfaces()).some((list) => list?.some(({ internal }) => !internal));
