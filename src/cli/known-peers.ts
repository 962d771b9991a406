/**
 * What the client remembers of a cluster's peers between commands, in `~/.kube/cache/skein`. A kubeconfig can bring a
 * first list along, for a machine without that memory such as a CI runner.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { PEERS_HEADER, parsePeers, peersFrom, type Peers } from '../api/skein/client-failover.js';
import { isRecord } from '../base/is-record.js';
import { systemRandom, uuid } from '../base/random.js';
import { HttpConnection } from '../client/http-connection.js';
import { PeerFailover } from '../client/peer-failover.js';
import type { CliContext } from './context.js';
import type { Credentials } from './kubeconfig.js';

/** For this long after a switch, commands begin at the peer that answered. */
const PREFERRED_MS = 10 * 60_000;

interface Memory extends Peers {
  readonly preferred?: { readonly server: string; readonly untilMs: number } | undefined;
}

function read(file: string): Memory | undefined {
  try {
    const { cluster, servers, preferred } = JSON.parse(readFileSync(file, 'utf8')) as Record<string, unknown>;
    const peers = peersFrom(cluster, servers);
    const { server, untilMs } = isRecord(preferred) ? preferred : {};
    const isKnown = typeof server === 'string' && typeof untilMs === 'number' && peers?.servers.includes(server);
    return peers && { ...peers, preferred: isKnown ? { server, untilMs } : undefined };
  } catch {
    // It is only a cache.
    return undefined;
  }
}

function write(file: string, memory: Memory): void {
  const draft = `${file}.${process.pid}`;
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(draft, JSON.stringify(memory), { mode: 0o600, flag: 'wx' });
    renameSync(draft, file);
  } catch {
    // A home directory may be read-only.
  }
}

/** Rejects unless the server answers. One that refuses the credentials names no peers. */
async function askServer(credentials: Credentials, context: CliContext, signal: AbortSignal) {
  const connection = new HttpConnection(context, credentials);
  try {
    const response = await connection.exchange({ path: '/version', headers: { [PEERS_HEADER]: '?' } }, signal);
    return parsePeers(response.headers[PEERS_HEADER]);
  } finally {
    connection.close();
  }
}

/** Undefined where only the address tells which server is meant, so that no other could be trusted. */
export function failoverFor(credentials: Credentials, context: CliContext): PeerFailover | undefined {
  const { server, ca, insecureSkipTlsVerify } = credentials;
  if (ca === undefined || insecureSkipTlsVerify || !server.startsWith('https:')) return undefined;
  const { clock, env, homeDir, stderr } = context;
  const name = createHash('sha256').update(`${server}\n${ca}`).digest('hex').slice(0, 32);
  const file = join(homeDir, '.kube', 'cache', 'skein', `${name}.json`);
  const { preferred: last, ...remembered } = read(file) ?? {};
  let preferred = last && last.untilMs > clock.nowMs() ? last : undefined;
  // Under sudo, the files would be root's in the home directory of another user.
  const remember = (peers: Peers | undefined) => {
    if (peers && env['SUDO_UID'] === undefined) write(file, { ...peers, preferred });
  };
  const failover: PeerFailover = new PeerFailover(
    {
      clock,
      ask: (other, signal) => askServer({ ...credentials, server: other }, context, signal),
      newKey: () => uuid(systemRandom),
      onPeers: remember,
      onSwitch(from, to) {
        stderr.write(`Warning: ${new URL(from).host} does not answer; using ${new URL(to).host}\n`);
        preferred = { server: to, untilMs: clock.nowMs() + PREFERRED_MS };
        remember(failover.peers);
      },
    },
    server,
    'cluster' in remembered ? remembered : credentials.peers,
    preferred?.server,
  );
  return failover;
}
