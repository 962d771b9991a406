/**
 * firewalld has tables of its own that judge after iptables, so it has to be told of pods: their bridge and addresses are a zone that
 * accepts everything, and what is forwarded to them is accepted from everywhere, as Docker does for its networks. Both are files in the
 * place that firewalld keeps for its administrator (firewalld.zone(5), firewalld.policy(5)), so that they outlast a reload.
 */
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Command } from '../../host/command.js';
import { errorText } from '../../base/log.js';

const ZONE = 'skein';
const POLICY = 'skein-pods';
const CONFIG_DIR = '/etc/firewalld';
const FILES = [`zones/${ZONE}.xml`, `policies/${POLICY}.xml`] as const;
const RELOAD = ['firewall-cmd', '--reload'] as const;

/** What takes everything here away again. */
export const FIREWALLD_FILES = FILES.map((file) => join(CONFIG_DIR, file));
export const FIREWALLD_RELOAD = RELOAD;

const file = (element: string, description: string, lines: readonly string[]) => `<?xml version="1.0" encoding="utf-8"?>
<${element} target="ACCEPT">
  <short>${ZONE}</short>
  <description>${description} Written by skein.</description>
${lines.map((line) => `  <${line}/>\n`).join('')}</${element}>
`;

/** The texts of {@link FILES}. Pure. */
export function firewalldFiles(bridge: string, ranges: readonly string[]): readonly [string, string] {
  const members = [`interface name="${bridge}"`, ...ranges.map((range) => `source address="${range}"`)];
  return [
    file('zone', 'Pods of the cluster.', members),
    file('policy', 'Lets everybody reach pods.', ['ingress-zone name="ANY"', `egress-zone name="${ZONE}"`]),
  ];
}

/** The rules of a chain in the text of `nft list table`. */
function rulesOf(table: string, chain: string): string[] {
  const lines = table.split('\n').map((line) => line.trim());
  const begin = lines.indexOf(`chain ${chain} {`);
  return begin < 0 ? [] : lines.slice(begin + 1, lines.indexOf('}', begin));
}

/** Whether pods are let through already. `table`: what `nft list table inet firewalld` shows. Pure. */
export function admitsPods(table: string, bridge: string, ranges: readonly string[]): boolean {
  const zones = rulesOf(table, 'filter_INPUT_ZONES').filter((rule) => rule.endsWith(` filter_IN_${ZONE}`));
  return (
    zones.some((rule) => rule.includes(` "${bridge}" `)) &&
    ranges.every((range) => zones.some((rule) => rule.includes(` ${range} `))) &&
    rulesOf(table, `filter_FWD_policy_${POLICY}`).includes('accept')
  );
}

/** Those of `ports` (`6443/tcp`) that machines cannot reach by the device `uplink`. Pure. */
export function refusedByFirewalld(table: string, uplink: string | undefined, ports: readonly string[]): string[] {
  const entries = rulesOf(table, 'filter_INPUT_ZONES').filter((rule) => !rule.endsWith(` filter_IN_${ZONE}`));
  const device = entries.find((rule) => uplink !== undefined && rule.includes(`"${uplink}"`));
  // Zones may be chosen by the sender's address too: machines of the cluster can be among them.
  const zones = [
    device ?? entries.find((rule) => rule.startsWith('goto ')),
    ...entries.filter((rule) => / saddr /.test(rule)),
  ].flatMap((rule) => / (filter_IN_\S+)$/.exec(` ${rule ?? ''}`)?.[1] ?? []);
  if (zones.some((zone) => rulesOf(table, zone).includes('accept'))) return [];
  const rules = zones.flatMap((zone) => rulesOf(table, `${zone}_allow`)).filter((rule) => rule.endsWith('accept'));
  return ports.filter((one) => {
    const [port, protocol] = one.split('/');
    return !rules.some((rule) => {
      const [, of, from, to = from] = /(\w+) dport (\d+)(?:-(\d+))?/.exec(rule) ?? [];
      return of === protocol && Number(from) <= Number(port) && Number(port) <= Number(to);
    });
  });
}

export class Firewalld {
  /** What was written last, while firewalld does not go by it. */
  private tried: string | undefined;

  constructor(
    private readonly command: Command,
    private readonly settings: { readonly bridge: string; readonly configDir?: string | undefined },
  ) {}

  /** Its rules; undefined when it is not on. */
  async table(): Promise<string | undefined> {
    try {
      const { code, stdout } = await this.command.run('nft', ['list', 'table', 'inet', 'firewalld']);
      return code === 0 ? stdout : undefined;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
  }

  /** Lets pods through. Returns why that failed. Told once, not again and again: a reload costs everybody's rules a moment. */
  async admit(table: string, ranges: readonly string[]): Promise<string | undefined> {
    const { bridge } = this.settings;
    const texts = firewalldFiles(bridge, ranges);
    if (admitsPods(table, bridge, ranges)) {
      this.tried = undefined;
      return undefined;
    }
    const key = texts.join('');
    if (this.tried === key) return 'it does not go by its files';
    this.tried = key;
    try {
      for (const [index, path] of this.files().entries()) {
        await mkdir(dirname(path), { recursive: true });
        await writeFile(`${path}.new`, texts[index] ?? '');
        await rename(`${path}.new`, path);
      }
      return await this.reload();
    } catch (error) {
      return errorText(error);
    }
  }

  async withdraw(): Promise<void> {
    for (const path of this.files()) await rm(path, { force: true });
    if ((await this.table())?.includes(`filter_IN_${ZONE}`) === true) await this.reload();
  }

  private files(): string[] {
    return FILES.map((name) => join(this.settings.configDir ?? CONFIG_DIR, name));
  }

  private async reload(): Promise<string | undefined> {
    const [program, ...args] = RELOAD;
    const { code, stderr } = await this.command.run(program, args);
    return code === 0 ? undefined : stderr.trim().slice(0, 200) || `${RELOAD.join(' ')} ended with ${code}`;
  }
}
