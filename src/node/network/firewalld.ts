/**
 * firewalld has tables of its own that judge after iptables, so it has to be told of pods: their bridge and addresses
 * are a zone that accepts everything, and what is forwarded to them is accepted from everywhere, as Docker does for its
 * networks. Both are files in the place that firewalld keeps for its administrator (firewalld.zone(5),
 * firewalld.policy(5)), so that they outlast a reload.
 */
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Command } from '../../platform/host/command.js';
import type { Program } from '../../platform/host/programs.js';
import { errorText } from '../../base/log.js';
import {
  acceptsAll,
  admitsPods,
  covers,
  parseListing,
  portsOf,
  servicesOf,
  zonesEntered,
  type Listing,
} from './firewalld-listing.js';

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

/** The output of firewall-cmd while the kernel had these rules. */
interface Answers {
  readonly table: string;
  readonly byArguments: Map<string, string>;
}

export class Firewalld {
  /** What was written last, while firewalld does not apply it. */
  private tried: string | undefined;
  private answers: Answers | undefined;

  constructor(
    private readonly command: Command,
    private readonly settings: { readonly bridge: string; readonly configDir?: string | undefined },
  ) {}

  /**
   * Whether firewalld is on; call this before the other methods. Its rules are not interpreted, because their layout
   * changes between versions: they only show when to query firewall-cmd again, which takes a third of a second each
   * time.
   */
  async isOn(): Promise<boolean> {
    const table = await this.output('nft', ['list', 'table', 'inet', 'firewalld']);
    if (table !== this.answers?.table)
      this.answers = table === undefined ? undefined : { table, byArguments: new Map() };
    return table !== undefined;
  }

  /**
   * Lets pods through. Returns why that failed. Reloads only when needed, and once: a reload drops the administrator's
   * unsaved rules.
   */
  async admit(ranges: readonly string[]): Promise<string | undefined> {
    const { bridge } = this.settings;
    const zone = (await this.zones()).get(ZONE);
    const policies = parseListing(await this.ask('--get-active-policies'));
    if (admitsPods(zone, bridge, ranges) && policies.has(POLICY)) {
      this.tried = undefined;
      return undefined;
    }
    const texts = firewalldFiles(bridge, ranges);
    const key = texts.join('');
    if (this.tried === key) return `it does not apply ${FILES.join(' and ')}`;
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

  /** Returns the `ports` (`6443/tcp`) that other machines cannot reach through the device `uplink`. */
  async refused(uplink: string | undefined, ports: readonly string[]): Promise<string[]> {
    const zones = new Map(await this.zones());
    zones.delete(ZONE);
    const entered = zonesEntered(zones, uplink, (await this.ask('--get-default-zone')).trim());
    if (entered.length === 0 || entered.some(acceptsAll)) return [];
    const open = entered.flatMap(portsOf);
    const services = new Set(entered.flatMap(servicesOf));
    // Grows while it is walked: a service may include others.
    for (const name of services) {
      const service = parseListing(await this.ask(`--info-service=${name}`)).get(name);
      if (!service) continue;
      open.push(...portsOf(service));
      for (const included of servicesOf(service)) services.add(included);
    }
    return ports.filter((port) => !open.some((range) => covers(range, port)));
  }

  async withdraw(): Promise<void> {
    for (const path of this.files()) await rm(path, { force: true });
    if ((await this.isOn()) && (await this.zones()).has(ZONE)) await this.reload();
  }

  private async zones(): Promise<Listing> {
    return parseListing(await this.ask('--list-all-zones'));
  }

  /** Runs firewall-cmd. The answer is empty when that fails, which is not remembered. */
  async ask(argument: string): Promise<string> {
    const answer = this.answers?.byArguments.get(argument) ?? (await this.output('firewall-cmd', [argument]));
    if (answer !== undefined) this.answers?.byArguments.set(argument, answer);
    return answer ?? '';
  }

  private async output(program: Program, args: readonly string[]): Promise<string | undefined> {
    try {
      const { code, stdout } = await this.command.run(program, args);
      return code === 0 ? stdout : undefined;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
  }

  private files(): string[] {
    return FILES.map((name) => join(this.settings.configDir ?? CONFIG_DIR, name));
  }

  private async reload(): Promise<string | undefined> {
    const [program, ...args] = RELOAD;
    const { code, stderr } = await this.command.run(program, args);
    this.answers?.byArguments.clear();
    return code === 0 ? undefined : stderr.trim().slice(0, 200) || `${RELOAD.join(' ')} ended with ${code}`;
  }
}
