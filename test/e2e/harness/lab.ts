/** Real hosts on this machine, by `scripts/lab`: network namespaces, each with a Docker Engine of its own. */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { must, run, type Result, type RunOptions } from './command.js';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const LAB = join(ROOT, 'scripts/lab');

/** A rented server, and two homes whose machines both have the address 192.168.1.10. */
export const THREE_SITES = 'public:1 nat:2 nat:3';

/** What the uplink of a site does to packets; see `scripts/lab link`. */
export interface Link {
  /** Added to the round trip, in milliseconds. */
  readonly delay?: number;
  readonly jitter?: number;
  /** Percent, in each direction. */
  readonly loss?: number;
  /** Larger packets are dropped without ICMP. */
  readonly mtu?: number;
}

/** Why there can be no hosts here; undefined where there can. */
export function noHostsReason(): string | undefined {
  if (process.env['SKEIN_NO_HOSTS']) return 'real hosts cannot be had on this machine';
  if (process.getuid?.() !== 0) return 'real hosts need root';
  if (!existsSync('/usr/sbin/dockerd') && !existsSync('/usr/bin/dockerd'))
    return 'real hosts need dockerd (scripts/setup --hosts)';
  return undefined;
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

export class Lab {
  /** Ends the cluster that suites of this process have left running for each other. */
  static vacate: (() => Promise<void>) | undefined;
  private readonly env;
  private readonly ownerFile;
  private addresses: readonly string[] = [];
  /** With sites, {@link address} is only where this process reaches a host: the host itself does not know that address. */
  hasSites = false;

  /** `runtime` is what agents run pods with: `docker`, `containerd` or `cri`. */
  constructor(
    readonly runtime = process.env['SKEIN_E2E_RUNTIME'] ?? 'docker',
    readonly name = process.env['SKEIN_E2E_LAB'] ?? 'e2e',
  ) {
    this.env = { SKEIN_LAB: name };
    this.ownerFile = `/run/skein-lab/${name}/owner`;
  }

  /** Starts hosts 1 to `count`; what a crashed run of the same name left goes first. Rejects while another run has them. */
  async up(count: number, ...options: string[]): Promise<void> {
    const owner = Number(await readFile(this.ownerFile, 'utf8').catch(() => '0'));
    if (owner > 0 && owner !== process.pid && isAlive(owner)) {
      throw new Error(`process ${owner} uses the lab ${this.name}: set SKEIN_E2E_LAB to another name`);
    }
    await Lab.vacate?.();
    await this.down();
    await must(LAB, ['up', String(count), ...options, ...(this.runtime === 'cri' ? ['--cri'] : [])], {
      env: this.env,
      timeoutMs: 120_000,
    });
    this.hasSites = options.includes('--sites');
    await writeFile(this.ownerFile, String(process.pid));
    const status = await must(LAB, ['status'], { env: this.env });
    this.addresses = [...status.matchAll(/^h\d+ +(\S+)/gm)].map(([, address]) => address ?? '');
  }

  async down(): Promise<void> {
    await must(LAB, ['down'], { env: this.env, timeoutMs: 120_000 });
  }

  address(host: number): string {
    const address = this.addresses[host - 1];
    if (address === undefined) throw new Error(`there is no host ${host}`);
    return address;
  }

  /** The name to verify an API server's certificate against, where it does not cover {@link address}. */
  get serverName(): string | undefined {
    return this.hasSites ? 'kubernetes' : undefined;
  }

  /** Runs any command of `scripts/lab`; resolves with its output. */
  async run(...args: readonly (string | number)[]): Promise<string> {
    return (await must(LAB, args.map(String), { env: this.env, timeoutMs: 120_000 })).trim();
  }

  /** Degrades the uplink of a host's site; without settings, restores it. */
  async link(host: number, link: Link = {}): Promise<void> {
    await this.run('link', host, ...Object.entries(link).flatMap(([name, value]) => [`--${name}`, String(value)]));
  }

  /** Gives a host another address, and takes the one it had, as a DHCP server may. */
  async readdress(host: number, from: string, to: string): Promise<void> {
    const gateway = to.replace(/\d+$/, '254');
    const lines = `addr del ${from}/24 dev eth0\naddr add ${to}/24 dev eth0\nroute replace default via ${gateway}\n`;
    const { code, stderr } = await this.exec(host, ['ip', '-batch', '-'], { input: lines });
    if (code !== 0) throw new Error(`host ${host} keeps its address: ${stderr}`);
  }

  /** Where a host keeps what its agent writes; goes with the lab. */
  dataDir(host: number): string {
    return join(process.env['SKEIN_LAB_DIR'] ?? '/var/lib/skein-lab', this.name, `h${host}`, 'skein');
  }

  dockerHost(host: number): string {
    return `unix:///run/skein-lab/${this.name}/h${host}/docker.sock`;
  }

  /** Of the containerd that the host's engine has brought, or of the one with a CRI plugin. */
  containerdAddress(host: number): string {
    return `/run/skein-lab/${this.name}/h${host}/${this.runtime === 'cri' ? 'cri' : 'exec/containerd'}/containerd.sock`;
  }

  /** The command line that runs `argv` on a host; its process is the command's own. */
  commandOn(
    host: number | 'internet',
    argv: readonly string[],
  ): { program: string; args: string[]; env: Record<string, string> } {
    const place = host === 'internet' ? [host] : ['exec', String(host)];
    return { program: LAB, args: [...place, ...argv], env: this.env };
  }

  exec(host: number, argv: readonly string[], options: RunOptions = {}): Promise<Result> {
    const { program, args, env } = this.commandOn(host, argv);
    return run(program, args, { ...options, env: { ...options.env, ...env } });
  }

  docker(host: number, ...args: string[]): Promise<string> {
    return must('docker', ['--host', this.dockerHost(host), ...args]);
  }

  /** The processes of the sandboxes and containers that a host's CRI runtime runs, by their ids. */
  async tasks(host: number): Promise<Record<string, string>> {
    const rows = (await this.ctr(host, 'tasks', 'list')).matchAll(/^(\w+) +(\d+) +RUNNING/gm);
    return Object.fromEntries([...rows].map(([, id = '', pid = '']) => [id, pid]));
  }

  async pidOf(host: number, containerId: string): Promise<string> {
    if (this.runtime === 'cri') return (await this.tasks(host))[containerId] ?? '';
    return (await this.docker(host, 'inspect', '--format', '{{.State.Pid}}', containerId)).trim();
  }

  /** Asks the host's runtime, for when no peer can be asked. */
  async runsPod(host: number, name: string): Promise<boolean> {
    if (this.runtime !== 'cri') return (await this.docker(host, 'ps', '--format', '{{.Names}}')).includes(name);
    const filter = `labels."io.kubernetes.pod.name"=="${name}",labels."io.cri-containerd.kind"==container`;
    const ids = (await this.ctr(host, 'containers', 'list', '--quiet', filter)).split('\n');
    const running = await this.tasks(host);
    return ids.some((id) => id in running);
  }

  /** The ids of the pods' Docker containers. An agent that starts without any runs a probe container briefly. */
  async podContainers(host: number): Promise<string[]> {
    const ids = await this.docker(host, 'ps', '--no-trunc', '--quiet', '--filter', 'label=skein.dev/pod-uid');
    return ids.split('\n').filter((id) => id !== '');
  }

  private ctr(host: number, ...args: string[]): Promise<string> {
    return must('ctr', ['--address', this.containerdAddress(host), '--namespace', 'k8s.io', ...args]);
  }

  /** Restarts a host's Docker Engine, as an upgrade of it does. That ends its containers, and so those of a CRI runtime are killed. */
  async restartEngine(host: number): Promise<void> {
    for (const id of this.runtime === 'cri' ? Object.keys(await this.tasks(host)) : []) {
      // It may have ended with its sandbox.
      await this.ctr(host, 'tasks', 'kill', '--signal', 'KILL', id).catch(() => undefined);
    }
    await must(LAB, ['restart', String(host)], { env: this.env, timeoutMs: 120_000 });
  }

  async cut(host: number): Promise<void> {
    await must(LAB, ['cut', String(host)], { env: this.env });
  }

  async heal(host: number): Promise<void> {
    await must(LAB, ['heal', String(host)], { env: this.env });
  }

  async split(...groups: string[]): Promise<void> {
    await must(LAB, ['split', ...groups], { env: this.env });
  }

  async join(): Promise<void> {
    await must(LAB, ['join'], { env: this.env });
  }
}
