/**
 * Runs restic (0.14 or later) against one target. Secrets reach it as environment and private files, and appear in no
 * message.
 */
import { BackupError } from '../../../api/backups/resources.js';
import { checkCredentials, locationOf, type Credentials, type TargetPlace } from '../../../api/backups/target.js';
import type { CommandResult } from '../../../platform/host/command.js';
import {
  NOT_INSTALLED,
  runPiped,
  TIMED_OUT,
  type Bytes,
  type PipedDeps,
  type PipedOptions,
} from '../../../platform/host/piped-command.js';
import { LEAST_VERSIONS, versionProblem } from '../../../platform/host/program-versions.js';
import type { Clock } from '../../../base/clock.js';
import { whileAdvancing } from '../../../base/progress.js';
import { fallBackOn } from '../../../base/expected-errors.js';

export interface ResticDeps extends PipedDeps {
  readonly clock: Pick<Clock, 'timer'>;
  /** Is told of the bytes that {@link Restic.stream} passes on. */
  readonly onBytes?: (bytes: number) => void;
  /** The machine's name in messages: `node h1`, `this machine`. */
  readonly machine: string;
  /** Without a cache, everything is read from the target. */
  readonly cache?: string | undefined;
}

interface Access {
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly files: Readonly<Record<string, string>>;
}

/** What the agent's own environment must not decide. */
const UNSET = ['RESTIC_PASSWORD_FILE', 'RESTIC_PASSWORD_COMMAND', 'RESTIC_REPOSITORY_FILE', 'AWS_SESSION_TOKEN'];
const HOST_ALIAS = 'target';
/** ssh reads no configuration, uses only the given key, and accepts only the pinned host key. */
const SSH_OPTIONS = Object.entries({
  BatchMode: 'yes',
  IdentitiesOnly: 'yes',
  IdentityAgent: 'none',
  IdentityFile: './ssh-key',
  PreferredAuthentications: 'publickey',
  StrictHostKeyChecking: 'yes',
  UserKnownHostsFile: './known-hosts',
  GlobalKnownHostsFile: '/dev/null',
  HostKeyAlias: HOST_ALIAS,
  UpdateHostKeys: 'no',
  ConnectTimeout: '30',
  ServerAliveInterval: '30',
  LogLevel: 'ERROR',
}).flatMap(([name, value]) => ['-o', `${name}=${value}`]);

/** Throws {@link BackupError} for a target or credentials that cannot be used. Pure. */
export function accessTo(target: TargetPlace, credentials: Credentials): Access {
  const location = locationOf(target);
  checkCredentials(location, credentials);
  const env = { ...Object.fromEntries(UNSET.map((name) => [name, ''])), RESTIC_PASSWORD: credentials.passphrase };
  if (location.type === 's3') {
    const { caBundle, region = '' } = target;
    const { accessKeyId = '', secretAccessKey = '' } = credentials;
    return {
      args: [
        `--repo=${location.url}`,
        ...(caBundle === undefined ? [] : ['--cacert=ca.pem']),
        ...(location.bucketLookup ? [`--option=s3.bucket-lookup=${location.bucketLookup}`] : []),
      ],
      env: {
        ...env,
        AWS_ACCESS_KEY_ID: accessKeyId,
        AWS_SECRET_ACCESS_KEY: secretAccessKey,
        AWS_DEFAULT_REGION: region,
      },
      files: caBundle === undefined ? {} : { 'ca.pem': caBundle },
    };
  }
  const { user, host, port, path, hostKey } = location;
  // restic splits this at spaces; no word of a location has a space, a quote or a leading dash.
  const ssh = ['ssh', '-F', '/dev/null', ...SSH_OPTIONS, '-p', String(port), '-l', user, '-s', '--', host, 'sftp'];
  const knownHosts = hostKey.split('\n').map((key) => `${HOST_ALIAS} ${key}\n`);
  return {
    args: [`--repo=sftp:${HOST_ALIAS}:${path}`, `--option=sftp.command=${ssh.join(' ')}`],
    env,
    files: { 'ssh-key': `${credentials.sshKey}\n`, 'known-hosts': knownHosts.join('') },
  };
}

/** The exit code since restic 0.17. Before that, restic reports this only in the error message. */
const NO_REPOSITORY = 10;
const NO_CONFIG = /unable to open config file: [^\n]{0,100}(?:specified key|specified bucket|file) does not exist/i;
/** Since 0.17, restic treats this as a transient error and retries until it is stopped. */
const NO_BUCKET = /Stat\(<config\/[^\n]{0,150}specified bucket does not exist/i;
const MAX_MESSAGE_LENGTH = 500;
/** Longer than restic retries a target, and than a node may be silent. */
export const STREAM_STALL_MS = 30 * 60_000;
/** This ends only a restic whose agent was killed. It is about the longest that a timer can take. */
const ORPHAN_MS = 24 * 86_400_000;

/** Throws `ERR_RESTIC_MISSING` for a restic that would misread the repository or skein's options. */
export async function checkRestic({ command, machine }: Pick<ResticDeps, 'command' | 'machine'>): Promise<void> {
  // If restic is not installed, the first real command reports that.
  const answer = await command
    .run('restic', LEAST_VERSIONS.restic.args)
    .catch(fallBackOn(['ENOENT', 'EACCES'], undefined));
  const problem = versionProblem('restic', answer?.stdout ?? '');
  if (problem !== undefined) throw new BackupError(`on ${machine}, ${problem}`, 'ERR_RESTIC_MISSING');
}

/** With `--json`, newer releases report errors as lines of JSON. */
function plainLine(line: string): string {
  if (!line.startsWith('{"message_type":')) return line;
  try {
    const { message, error } = JSON.parse(line) as { message?: unknown; error?: { message?: unknown } };
    return [message, error?.message].find((text) => typeof text === 'string') ?? line;
  } catch {
    // error-exempt: the end of a long line was cut off.
    return line;
  }
}

export class Restic {
  private readonly access: Access;

  constructor(
    private readonly deps: ResticDeps,
    private readonly target: TargetPlace,
    private readonly credentials: Credentials,
    private readonly signal: AbortSignal,
  ) {
    this.access = accessTo(target, credentials);
  }

  /** For cleaning up after an interruption. */
  uninterrupted(): Restic {
    return new Restic(this.deps, this.target, this.credentials, new AbortController().signal);
  }

  /** Runs a command for as long as its input or output advances. Throws `ERR_STALLED` otherwise. */
  stream(args: readonly string[], { input, output }: Pick<PipedOptions, 'input' | 'output'>): Promise<string> {
    const { deps, target, credentials } = this;
    return whileAdvancing(
      deps.clock,
      { stallMs: STREAM_STALL_MS, what: `restic ${args[0]}` },
      ({ signal, advance }) => {
        async function* watched(content: Bytes): Bytes {
          for await (const chunk of content) {
            advance(chunk.length);
            deps.onBytes?.(chunk.length);
            yield chunk;
          }
        }
        return new Restic(deps, target, credentials, AbortSignal.any([this.signal, signal])).run(args, {
          timeoutMs: ORPHAN_MS,
          ...(input && { input: watched(input) }),
          ...(output && { output: (content: Bytes) => output(watched(content)) }),
        });
      },
    );
  }

  /** Resolves with its output unless that is streamed. Throws {@link BackupError}. */
  async run(args: readonly string[], options: Omit<PipedOptions, 'signal' | 'env'>): Promise<string> {
    const { access, deps, signal } = this;
    const cache = deps.cache === undefined ? ['--no-cache'] : [`--cache-dir=${deps.cache}`, '--cleanup-cache'];
    const result = await runPiped(deps, 'restic', [...access.args, ...cache, '--quiet', ...args], {
      ...options,
      signal,
      env: access.env,
      files: { ...options.files, ...access.files },
    });
    if (result.code !== 0) throw this.failure(args[0] ?? '', result, options.timeoutMs);
    return result.stdout;
  }

  private failure(verb: string, { code, stderr }: CommandResult, timeoutMs: number): BackupError {
    if (code === NOT_INSTALLED) {
      const text = `restic is not installed on ${this.deps.machine}: install the package restic`;
      return new BackupError(text, 'ERR_RESTIC_MISSING');
    }
    if (
      code === NO_REPOSITORY ||
      (code === 1 && NO_CONFIG.test(stderr)) ||
      (code === TIMED_OUT && NO_BUCKET.test(stderr))
    )
      return new BackupError('there is no repository at the target', 'ERR_NO_REPOSITORY');
    const text = (what: string) => [`restic ${verb} ${what}`, this.reasonIn(stderr)].filter(Boolean).join(': ');
    if (code !== TIMED_OUT) return new BackupError(text('failed'));
    const limit = timeoutMs < 120_000 ? `${timeoutMs / 1000} s` : `${Math.round(timeoutMs / 60_000)} minutes`;
    return new BackupError(text(`took longer than ${limit}`), 'ERR_RESTIC_TIMEOUT');
  }

  /** The start of stderr names the cause and its end the consequence; stack traces and retries lie between. */
  private reasonIn(stderr: string): string {
    const { passphrase, secretAccessKey } = this.credentials;
    const secrets = [passphrase, secretAccessKey].filter((secret): secret is string => Boolean(secret));
    const lines = secrets
      .reduce((text, secret) => text.replaceAll(secret, '***'), stderr.split('\n').map(plainLine).join('\n'))
      .split('\n')
      .filter((line) => !/^(?:\t|github\.com\/|main\.|runtime\.|golang\.org\/|subprocess ssh: @@)/.test(line))
      .map((line) => line.trim().slice(0, MAX_MESSAGE_LENGTH / 2))
      .filter((line) => line !== '');
    return [...new Set([lines[0], lines.findLast((line) => line.includes('Fatal')) ?? lines.at(-1)])].join('; ');
  }
}
