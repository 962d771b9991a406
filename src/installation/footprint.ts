/**
 * What an agent leaves on its machine, and the steps that remove it. Pure: {@link readFootprint} in observe.ts inspects
 * the machine.
 */
import { dirname } from 'node:path';
import type { Action } from './actions.js';
import { ORIGINAL_STATE, COMMAND, CONFIG_DIR, HOME, NETWORKD, UNIT, UNIT_NAME } from './layout.js';
import { OPTIONAL_DROP_INS, DROP_INS } from './unit.js';
import { FIREWALLD_FILES, FIREWALLD_RELOAD } from '../node/network/firewalld.js';
import { POD_RULE_REMOVAL, PROBE_RULE_PRIORITY, PROBE_TABLES, ROUTE_PROTOCOL } from '../node/network/model.js';

export interface Footprint {
  /** Texts of `iptables-save` by program: `iptables`, and `ip6tables` where it is. */
  readonly firewalls: ReadonlyMap<'iptables' | 'ip6tables', string>;
  /** `inet skein-policy`: family and name of nftables' tables. */
  readonly tables: readonly string[];
  readonly links: readonly string[];
  /** Routing tables that policy rules lead to. */
  readonly ruleTables: readonly number[];
  /** The families, as flags of `ip`, that have the policy rule for pods. */
  readonly podRules?: readonly string[];
  readonly mounts: readonly string[];
  /** Where {@link COMMAND} leads; undefined when it is no link. */
  readonly commandLink: string | undefined;
  readonly sysctls: ReadonlyMap<string, string>;
}

/** What was so before skein came. */
export interface OriginalState {
  readonly sysctls: Readonly<Record<string, string>>;
  readonly images: readonly string[];
  readonly networkdDir: boolean;
  /** {@link KUBELET_DIR}, where storage drivers register. */
  readonly kubeletDir?: boolean;
}

export const KUBELET_DIR = '/var/lib/kubelet';

const OWN_LINK = /^(skein0|skein\.vxlan|skein[-.0-9a-z]*|sk[0-9a-f]{12})$/;
const OWN_CHAIN = /^:((?:KUBE|SKEIN)-[A-Z0-9-]+) /;

/** One `iptables-restore --noflush` transaction without our chains and the jumps to them; empty when there are none. */
export function withoutOwnChains(saved: string): string {
  let text = '';
  for (const part of saved.split(/^(?=\*)/m)) {
    const lines = part.split('\n');
    const chains = lines.flatMap((line) => OWN_CHAIN.exec(line)?.[1] ?? []);
    if (chains.length === 0) continue;
    const jumps = lines.filter((line) => /^-A (?!KUBE-|SKEIN-).* -[jg] (KUBE|SKEIN)-/.test(line));
    text += [
      lines[0],
      ...chains.map((chain) => `:${chain} - [0:0]`),
      ...jumps.map((line) => line.replace('-A', '-D')),
      ...chains.map((chain) => `-X ${chain}`),
      'COMMIT\n',
    ].join('\n');
  }
  return text;
}

/** firewalld was configured for pods, and drops that configuration when it reloads its files. */
const firewalldRemoval = ({ tables }: Footprint): Action[] => [
  ...FIREWALLD_FILES.map((path) => ({ do: 'remove', path }) as const),
  ...(tables.includes('inet firewalld') ? [{ do: 'run', argv: FIREWALLD_RELOAD } as const] : []),
];

/** Network and mounts; containers go before, data after. */
export function planNetworkRemoval(footprint: Footprint, before: OriginalState | undefined): Action[] {
  const actions: Action[] = [];
  // Deepest first.
  for (const mount of footprint.mounts.toSorted((a, b) => b.length - a.length)) {
    actions.push({ do: 'run', argv: ['umount', '-l', mount], unless: /not mounted/ });
  }
  for (const [program, saved] of footprint.firewalls) {
    const input = withoutOwnChains(saved);
    if (input) actions.push({ do: 'run', argv: [`${program}-restore`, '-w', '5', '--noflush'], input });
  }
  // This comes after the iptables steps, because it may remove the iptables rules.
  actions.push(...firewalldRemoval(footprint));
  for (const table of footprint.tables) {
    const [family = '', name = ''] = table.split(' ');
    if (name.startsWith('skein')) actions.push({ do: 'run', argv: ['nft', 'delete', 'table', family, name] });
  }
  // A wireguard-go exits with its device.
  for (const link of footprint.links.filter((name) => OWN_LINK.test(name))) {
    actions.push({ do: 'run', argv: ['ip', 'link', 'del', link], unless: /Cannot find device/ });
  }
  for (const table of footprint.ruleTables.filter((one) => Object.values(PROBE_TABLES).includes(one))) {
    actions.push({
      do: 'run',
      argv: ['ip', 'rule', 'del', 'pref', String(PROBE_RULE_PRIORITY), 'lookup', String(table)],
    });
  }
  for (const family of footprint.podRules ?? []) actions.push({ do: 'run', argv: ['ip', family, ...POD_RULE_REMOVAL] });
  for (const family of footprint.sysctls.has('net.ipv6.conf.all.forwarding') ? ['-4', '-6'] : ['-4']) {
    actions.push({
      do: 'run',
      argv: ['ip', family, 'route', 'flush', 'table', 'all', 'proto', String(ROUTE_PROTOCOL)],
    });
  }
  for (const [key, value] of Object.entries(before?.sysctls ?? {})) {
    if (footprint.sysctls.has(key) && footprint.sysctls.get(key) !== value) {
      actions.push({ do: 'run', argv: ['sysctl', '-qw', `${key}=${value}`] });
    }
  }
  return actions;
}

export function planServiceRemoval(
  footprint: Footprint,
  before: OriginalState | undefined,
  keepData: boolean,
): Action[] {
  return [
    { do: 'remove', path: UNIT },
    ...DROP_INS.flatMap(({ path }): Action[] => [
      { do: 'remove', path },
      { do: 'run', argv: ['rmdir', dirname(path)], unless: /not empty|No such file/ },
    ]),
    ...OPTIONAL_DROP_INS.map(({ path }) => ({ do: 'remove', path }) as const),
    { do: 'remove', path: NETWORKD },
    ...(before?.networkdDir === false
      ? [{ do: 'run', argv: ['rmdir', '/etc/systemd/networkd.conf.d'], unless: /not empty|No such file/ } as const]
      : []),
    // What drivers left in it is theirs.
    ...(before?.kubeletDir === false
      ? [
          {
            do: 'run',
            argv: ['find', KUBELET_DIR, '-xdev', '-depth', '-type', 'd', '-empty', '-delete'],
            unless: /No such file/,
          } as const,
        ]
      : []),
    { do: 'run', argv: ['systemctl', 'daemon-reload'] },
    { do: 'run', argv: ['systemctl', 'reset-failed', UNIT_NAME], unless: /not loaded/ },
    ...(keepData ? [] : [{ do: 'remove', path: CONFIG_DIR } as const]),
    ...(footprint.commandLink?.startsWith(`${HOME}/`) ? [{ do: 'remove', path: COMMAND } as const] : []),
  ];
}

/** These steps run last, and only when all else is gone: without the program, the removal could not be retried. */
export const PROGRAM_REMOVAL: readonly Action[] = [
  { do: 'remove', path: ORIGINAL_STATE },
  { do: 'remove', path: HOME },
];
