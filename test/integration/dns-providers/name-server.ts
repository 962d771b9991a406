/** A real authoritative name server (Knot) with one zone that takes updates signed with a TSIG key. */
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Secret } from '../../../src/api/types/core-v1.js';
import { freePort } from '../../support/ports.js';
import { untilPassing } from '../ingress/harness.js';
import { stored } from '../../support/stored.js';

export interface NameServerOptions {
  readonly zone: string;
  /** Where it listens; 127.0.0.1 by default. */
  readonly address?: string;
  /** The network namespace to run it in. */
  readonly netns?: string;
  /** Lines of the zone file. */
  readonly records?: readonly string[];
}

export interface NameServer {
  /** ADDRESS:PORT */
  readonly server: string;
  /** The keys of the Secret that makes it a DNS provider for these namespaces. */
  secretData(namespaces: string): Record<string, string>;
  /** Sorted; empty if there is no such record. */
  resolve(name: string, type: 'A' | 'AAAA' | 'TXT' | 'NS'): Promise<string[]>;
  stop(): Promise<void>;
}

export const providerSecret = (data: Record<string, string>, name = 'zone') =>
  stored<Secret>({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { namespace: 'kube-system', name },
    type: 'skein.dev/dns-provider',
    data: Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value).toString('base64')])),
  });

const LOOKUP_SCRIPT = `
  const [server, name, type] = process.argv.slice(1);
  const resolver = new dns.promises.Resolver({ timeout: 2000, tries: 3 });
  resolver.setServers([server]);
  resolver.resolve(name, type).then((found) => found, ({ code }) => code).then((found) => console.log(JSON.stringify(found)));`;

export async function startNameServer({
  zone,
  address = '127.0.0.1',
  netns,
  records = [],
}: NameServerOptions): Promise<NameServer> {
  const directory = await mkdtemp(join(tmpdir(), 'skein-knot-'));
  const port = await freePort();
  const server = `${address}:${port}`;
  const tsigSecret = randomBytes(32).toString('base64');
  const zoneFile = [
    `$ORIGIN ${zone}.`,
    '$TTL 5',
    '@ SOA ns admin 1 60 60 600 1',
    '@ NS ns',
    `ns A ${address}`,
    ...records,
  ];
  await writeFile(join(directory, 'zone'), `${zoneFile.join('\n')}\n`);
  await writeFile(
    join(directory, 'knot.conf'),
    `server:
  rundir: ${directory}
  listen: ${address}@${port}
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: ${directory}
log:
  - target: stderr
    any: error
key:
  - id: skein
    algorithm: hmac-sha256
    secret: ${tsigSecret}
acl:
  - id: skein
    key: skein
    action: update
zone:
  - domain: ${zone}
    file: ${directory}/zone
    acl: skein
`,
  );
  const inNamespace = netns === undefined ? [] : ['ip', 'netns', 'exec', netns];
  const [program, ...args] = [...inNamespace, '/usr/sbin/knotd', '-c', join(directory, 'knot.conf')];
  const knot = spawn(program, args, { stdio: ['ignore', 'ignore', 'inherit'] });
  await once(knot, 'spawn');
  const ended = once(knot, 'exit');

  async function lookUp(name: string, type: string): Promise<unknown> {
    if (netns === undefined) {
      const resolver = new Resolver({ timeout: 2_000, tries: 3 });
      resolver.setServers([server]);
      return resolver.resolve(name, type).catch((error: NodeJS.ErrnoException) => error.code);
    }
    const command = [...inNamespace.slice(1), process.execPath, '-e', LOOKUP_SCRIPT, server, name, type];
    return JSON.parse((await promisify(execFile)('ip', command)).stdout);
  }

  const started: NameServer = {
    server,
    secretData: (namespaces) => ({
      provider: 'rfc2136',
      zone,
      server,
      nameServers: server,
      tsigKeyName: 'skein',
      tsigSecret,
      namespaces,
    }),
    async resolve(name, type) {
      const found = await lookUp(name, type);
      if (Array.isArray(found)) return found.map((value) => [value].flat().join('')).toSorted();
      if (found === 'ENODATA' || found === 'ENOTFOUND') return [];
      throw new Error(`${name} ${type}: ${String(found)}`);
    },
    async stop() {
      knot.kill('SIGKILL');
      await ended;
      await rm(directory, { recursive: true, force: true });
    },
  };
  try {
    await untilPassing(() => started.resolve(zone, 'NS'));
  } catch (error) {
    await started.stop();
    throw error;
  }
  return started;
}
