/**
 * What must hold on this machine before an agent leaves any trace on it. Each refusal is one line: what is wrong, and
 * the way out.
 */
import { access, constants, stat } from 'node:fs/promises';
import { request } from 'node:http';
import { connect, createServer } from 'node:net';
import { systemClock } from '../base/clock.js';
import { makeDirectories } from '../base/directories.js';
import { readOnlyHostOf } from '../node/kubelet/server/read-only-view.js';
import { hasIdentity } from '../security/ca/has-identity.js';
import { loadIdentity } from '../security/ca/identity-store.js';
import { parseToken } from '../security/ca/token.js';
import { DOCKER_SNAP_PROBLEM, isDockerSnap } from './docker-snap.js';

export interface PreflightSettings extends Readonly<
  Record<'apiPort' | 'p2pPort' | 'kubeletPort' | 'readOnlyPort', number>
> {
  readonly readOnlyRemote?: boolean;
  readonly dataDir: string;
  readonly join?: string | undefined;
  readonly runtime: string;
  readonly dockerHost: string;
  readonly containerdAddress: string;
  readonly criEndpoint: string;
}

export class PreflightError extends Error {
  readonly code = 'ERR_PREFLIGHT';
}

/** Throws if a join token is malformed; the cluster decides whether it is still valid. */
export const checkToken = (text: string): void => void parseToken(text, 0);

const PING_TIMEOUT_MS = 10_000;

export async function preflight(config: PreflightSettings, address: string): Promise<void> {
  await checkDataDir(config.dataDir);
  // A token of another cluster is reported as such, rather than as ports being in use by this machine's agent.
  if (config.join !== undefined) await loadIdentity(config.dataDir, parseToken(config.join, 0));
  await checkPorts(config, address);
  // A restarting agent continues without its engine and waits for it: after a boot, the engine may start later.
  if (await hasIdentity(config.dataDir)) return;
  if (config.runtime === 'docker') await checkDocker(config.dockerHost);
  if (config.runtime === 'containerd') await checkContainerd(config.containerdAddress);
  if (config.runtime === 'cri') await checkCri(config.criEndpoint);
}

async function checkDataDir(dir: string): Promise<void> {
  const otherwise = 'run the agent as root (sudo skein agent) or name a directory of yours with --data-dir';
  try {
    await makeDirectories(dir, 0o700);
    if (!(await stat(dir)).isDirectory()) throw Object.assign(new Error('not a directory'), { code: 'EEXIST' });
    await access(dir, constants.R_OK | constants.W_OK | constants.X_OK);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'EACCES' || code === 'EPERM') {
      throw new PreflightError(`this user may not write to the data directory ${dir}: ${otherwise}`, { cause });
    }
    if (code === 'EEXIST' || code === 'ENOTDIR') {
      throw new PreflightError(`the data directory ${dir} is a file: name a directory with --data-dir`, { cause });
    }
    if (code === 'ENOTSUP') {
      throw new PreflightError(`the data directory ${dir} cannot be made: name another with --data-dir`, { cause });
    }
    if (code === 'EROFS') {
      throw new PreflightError(
        `the data directory ${dir} is on a read-only file system: name another with --data-dir`,
        { cause },
      );
    }
    throw cause;
  }
}

async function checkPorts(config: PreflightSettings, address: string): Promise<void> {
  const ports = {
    apiPort: '--api-port',
    p2pPort: '--p2p-port',
    kubeletPort: '--kubelet-port',
    readOnlyPort: '--read-only-port',
  };
  const seen = new Map<number, string>();
  for (const [key, flag] of Object.entries(ports)) {
    const port = config[key as keyof typeof ports];
    if (port === 0) continue;
    const other = seen.get(port);
    if (other !== undefined) throw new PreflightError(`${other} and ${flag} are both ${port}: give one another port`);
    seen.set(port, flag);
    const code = await listenBriefly(port, key === 'readOnlyPort' ? readOnlyHostOf(config, address) : address);
    if (code === 'EADDRINUSE') {
      throw new PreflightError(
        `port ${port} is in use, perhaps by another agent on this machine: stop it, or give another port with ${flag}`,
      );
    }
    if (code === 'EACCES') {
      throw new PreflightError(
        `this user may not use port ${port}: run the agent as root, or give a port above 1023 with ${flag}`,
      );
    }
    if (code === 'EADDRNOTAVAIL') {
      throw new PreflightError(
        `this machine does not have the address ${address}: give one of its own with --listen-address`,
      );
    }
  }
}

/** The code of what went wrong; undefined when the port can be had. */
const listenBriefly = (port: number, host: string) =>
  new Promise<string | undefined>((resolve) => {
    const server = createServer();
    server.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code ?? 'unknown'));
    server.listen(port, host, () => server.close(() => resolve(undefined)));
  });

async function checkDocker(dockerHost: string): Promise<void> {
  const problem = await pingDocker(dockerHost);
  if (problem !== undefined) {
    const instead = 'To try skein without containers, use --runtime process';
    throw new PreflightError(`no Docker Engine answers at ${dockerHost}: ${problem}. ${instead}`);
  }
  if (await isDockerSnap(dockerHost)) {
    throw new PreflightError(`${DOCKER_SNAP_PROBLEM}: replace it (snap remove docker && apt install docker.io)`);
  }
}

async function checkContainerd(path: string): Promise<void> {
  const problem = await pingContainerd(path);
  if (problem !== undefined) throw new PreflightError(`no containerd answers at ${path}: ${problem}`);
}

async function checkCri(endpoint: string): Promise<void> {
  const { problem } = await (await import('./cri.js')).examineCri(systemClock, endpoint);
  if (problem !== undefined) throw new PreflightError(`no CRI runtime answers (--cri-endpoint): ${problem}`);
}

/** Undefined when it answers; else what is wrong and what helps. */
export async function pingContainerd(path: string): Promise<string | undefined> {
  const code = await new Promise<string | undefined>((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(undefined);
    });
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
  });
  const advice: Readonly<Record<string, string>> = {
    ENOENT:
      'there is no such socket; install it (Debian: apt install containerd) or name another with --containerd-address',
    ECONNREFUSED: 'it is not running; start it (systemctl start containerd)',
    EACCES: 'this user may not use it; run the agent as root',
  };
  return code === undefined ? undefined : (advice[code] ?? code);
}

/** Undefined when an engine answers; else what is wrong and what helps. TLS and SSH are left to the runtime. */
export function pingDocker(dockerHost: string): Promise<string | undefined> {
  const socketPath = /^unix:\/\/(.+)$/.exec(dockerHost)?.[1];
  const tcp = /^(?:tcp|http):\/\/([^/]+)/.exec(dockerHost)?.[1];
  if (socketPath === undefined && tcp === undefined) return Promise.resolve(undefined);
  return new Promise((resolve) => {
    const where = socketPath === undefined ? new URL('/_ping', `http://${tcp}`) : { socketPath, path: '/_ping' };
    const ping = request(
      { ...(where instanceof URL ? urlOptions(where) : where), timeout: PING_TIMEOUT_MS },
      (answer) => {
        answer.resume();
        resolve(answer.statusCode === 200 ? undefined : `it answers ${answer.statusCode}`);
      },
    );
    ping.once('timeout', () => ping.destroy(new Error(`no answer in ${PING_TIMEOUT_MS / 1000} s`)));
    ping.once('error', ({ code, message }: NodeJS.ErrnoException) => resolve(dockerAdvice(code) ?? message));
    ping.end();
  });
}

const urlOptions = ({ hostname, port, pathname }: URL) => ({ host: hostname, port, path: pathname });

function dockerAdvice(code: string | undefined): string | undefined {
  const install = 'install it (Debian: apt install docker.io) or name another with --docker-host';
  if (code === 'ENOENT') return `there is no such socket; ${install}`;
  if (code === 'ECONNREFUSED') return 'it is not running; start it (systemctl start docker)';
  if (code === 'EACCES') return 'this user may not use it; run the agent as root, or join the group docker';
  return undefined;
}
