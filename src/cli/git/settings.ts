/** The flags of `skein git add` as settings and keys. A flag that is not given keeps its earlier value. */
import { X509Certificate } from 'node:crypto';
import { posix, resolve } from 'node:path';
import { generateX25519Identity } from 'age-encryption';
import { parseDuration } from '../../api/duration.js';
import { dns1123Subdomain } from '../../api/names.js';
import { DEFAULT_BUILD_LIMITS, MAX_BUILD_MS } from '../../api/skein/builds.js';
import type { GitSettings } from '../../api/skein/git-sources.js';
import { allowedPathIn, allowedPathText } from '../../api/skein/machine-access.js';
import { printable } from '../../base/printable.js';
import { decodeText } from '../../base/text.js';
import { located } from '../../compose/problems.js';
import { sopsFormatOf } from '../../compose/read/sops-format.js';
import { Sources } from '../../compose/read/sources.js';
import { isHttpsUrl } from '../../platform/net/https-fetch.js';
import { diskFiles, explained, projectPath } from '../compose/project.js';
import type { ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { isBranchName } from '../../git/repository/branches.js';
import { givesRoot } from '../../git/machine-paths.js';
import { AddressError, parseAddress, type Address } from '../../git/repository/remote.js';
import { generateDeployKey, type KeyType } from '../../git/repository/ssh.js';
import type { Keys } from '../../git/source.js';

type TextFlag =
  | 'branch'
  | 'tokenFile'
  | 'username'
  | 'hostKey'
  | 'caFile'
  | 'interval'
  | 'timeout'
  | 'storageClass'
  | 'buildMemory'
  | 'buildDisk'
  | 'buildTimeout'
  | 'previews'
  | 'domain'
  | 'slots'
  | 'keep'
  | 'statusTokenFile'
  | 'statusUrl';

export type AddFlags = ConnectionFlags & { readonly [Flag in TextFlag]?: string } & {
  readonly [Flag in 'path' | 'file' | 'profile' | 'envFile' | 'adopt']?: string[];
} & { readonly [Flag in 'allowPath' | 'keepEncrypted']?: string[] | false } & { readonly keyType?: KeyType } & {
  readonly [Flag in 'privileged' | 'accept' | 'yes']?: boolean;
} & { readonly build?: string | false };

const SECOND = 1_000;
const MINUTE = 60_000;
const DAY = 86_400_000;
const GIB = 2 ** 30;
export const MAX_SLOTS = 50;
const MAX_FILE_BYTES = 512 * 1024;

const invalid = (flag: string, text: string, what: string) =>
  new UsageError(`--${flag}: "${printable(text)}" is not ${what}`);

function durationOf(flag: string, text: string | undefined, mostMs = DAY): number | undefined {
  if (text === undefined) return undefined;
  const ms = parseDuration(text) ?? 0;
  if (ms < SECOND || ms > mostMs) throw invalid(flag, text, `a duration from 1s to ${shortDuration(mostMs)}`);
  return ms;
}

function sizeOf(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const [, number, unit] = /^([\d.]{1,7})([mg])i?b?$/.exec(text.toLowerCase()) ?? [];
  const bytes = Math.round(Number(number) * (unit === 'g' ? GIB : 2 ** 20));
  if (!(bytes >= 64 * 2 ** 20)) throw invalid(flag, text, 'a size of at least 64Mi, such as 2Gi');
  return bytes;
}

const insidePath = (flag: string) => (text: string) => {
  const path = posix.normalize(text).replace(/(?<=.)\/$/, '');
  if (/^(\/|~|\.\.(\/|$))/.test(path)) throw invalid(flag, text, 'a relative path without ..');
  if (path.includes('**')) throw new UsageError(`--${flag}: ** is not supported; give one pattern for each depth`);
  return path;
};

function machinePath(text: string): string {
  const given = allowedPathIn(text);
  if (!given.path.startsWith('/') || /[,:\p{Cc}]/u.test(given.path) || given.path !== given.path.trim())
    throw invalid('allow-path', text, 'an absolute path such as /srv/media or /srv/media:ro');
  const wanted = { ...given, path: posix.resolve(given.path) };
  if (givesRoot(wanted))
    throw new UsageError(`--allow-path: ${printable(text)} would make whoever can push root, which needs --privileged`);
  return allowedPathText(wanted);
}

/** A path that is given again takes the place of its earlier entry. */
function allowedPathsOf({ allowPath }: AddFlags, before: GitSettings['allowedPaths']): GitSettings['allowedPaths'] {
  if (!allowPath) return allowPath === false ? undefined : before;
  const all = [...(before ?? []), ...allowPath.map(machinePath)];
  return [...new Map(all.map((one) => [allowedPathIn(one).path, one])).values()];
}

function keptEncryptedOf({ keepEncrypted }: AddFlags, before: readonly string[] | undefined) {
  if (!keepEncrypted) return keepEncrypted === false ? undefined : before;
  return [...new Set([...(before ?? []), ...keepEncrypted.map(insidePath('keep-encrypted'))])];
}

function addressOf(url: string): Address {
  try {
    return parseAddress(url);
  } catch (error) {
    throw error instanceof AddressError ? new UsageError(error.message) : error;
  }
}

function readFile<T>(path: string, parse: (text: string) => T): T {
  try {
    const bytes = diskFiles.read(path, MAX_FILE_BYTES + 1);
    if (bytes.length > MAX_FILE_BYTES) throw new Error('it is larger than 512 KiB');
    return parse(decodeText(bytes).trim());
  } catch (cause) {
    throw new CliError(printable(`${path}: ${systemText(cause).replace(`open ${path}: `, '')}`), 1, { cause });
  }
}

function token(text: string): string {
  if (!/^[!-~]{1,4096}$/.test(text)) throw new Error('it must contain only the token');
  return text;
}

/** The settings are no secret, so a private key in the same file is left out. */
function certificates(text: string): string {
  const found = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (!found) throw new Error('it has no certificate in the PEM format');
  return found
    .map((one) => new X509Certificate(Buffer.from(one.split('-----')[2] ?? '', 'base64')).toString())
    .join('');
}

export function buildOf(
  flags: Pick<AddFlags, 'build' | 'buildMemory' | 'buildDisk' | 'buildTimeout'>,
  before: GitSettings['build'],
): GitSettings['build'] {
  const node = flags.build ?? before?.node;
  if (!node && (flags.buildMemory ?? flags.buildDisk ?? flags.buildTimeout))
    throw new UsageError('the limits of builds need --build NODE');
  return node ? builderOf('build', node, flags, before) : undefined;
}

/** `flag` is the one that names the node. */
export function builderOf(
  flag: string,
  node: string,
  flags: Pick<AddFlags, 'buildMemory' | 'buildDisk' | 'buildTimeout'>,
  before = DEFAULT_BUILD_LIMITS,
): NonNullable<GitSettings['build']> {
  if (dns1123Subdomain(node).length > 0) throw invalid(flag, node, 'the name of a node');
  return {
    node,
    memoryBytes: sizeOf('build-memory', flags.buildMemory) ?? before.memoryBytes,
    diskBytes: sizeOf('build-disk', flags.buildDisk) ?? before.diskBytes,
    timeoutMs: durationOf('build-timeout', flags.buildTimeout, MAX_BUILD_MS) ?? before.timeoutMs,
  };
}

function previewsOf(flags: AddFlags, earlier: GitSettings | undefined): GitSettings['previews'] {
  const before = earlier?.previews;
  const pattern = flags.previews ?? before?.pattern;
  const domain = flags.domain?.toLowerCase() ?? before?.domain;
  if (pattern === undefined) {
    if (flags.domain ?? flags.slots ?? flags.keep) throw new UsageError('--domain, --slots and --keep need --previews');
    return undefined;
  }
  if (earlier && !before) throw new UsageError("previews must not have production's keys; add them under another name");
  if (flags.privileged || flags.allowPath || flags.branch || flags.adopt)
    throw new UsageError('--privileged, --allow-path, --branch and --adopt cannot be used with previews');
  if (flags.path && (flags.path.length > 1 || flags.path.join().includes('*')))
    throw new UsageError('previews take one --path, without *');
  if (!isBranchName(pattern.replaceAll('*', 'x'))) throw invalid('previews', pattern, 'a pattern such as preview/*');
  if (domain === undefined) throw new UsageError('--previews needs --domain');
  if (dns1123Subdomain(domain).length > 0) throw invalid('domain', domain, 'a domain such as try.example.com');
  const slots = Number(flags.slots ?? before?.slots ?? 5);
  const fewest = before?.slots ?? 1;
  if (!Number.isInteger(slots) || slots < fewest || slots > MAX_SLOTS)
    throw invalid(
      'slots',
      flags.slots ?? '',
      `a number from ${fewest} to ${MAX_SLOTS}${before ? '; for fewer, remove the source first' : ''}`,
    );
  return { pattern, domain, slots, keepMs: durationOf('keep', flags.keep, 30 * DAY) ?? before?.keepMs ?? 10 * MINUTE };
}

/** What was given for one server is never sent to another. */
export function isSameServer(url: string, before: GitSettings | undefined): boolean {
  const a = parseAddress(url);
  const b = before && parseAddress(before.url);
  return a.protocol === b?.protocol && a.host === b.host && a.port === b.port;
}

export function settingsOf(url: string, flags: AddFlags, before: GitSettings | undefined): GitSettings {
  const { branch, hostKey, statusUrl, caFile } = flags;
  const isSsh = addressOf(url).protocol === 'ssh';
  if (isSsh && (flags.tokenFile ?? flags.username))
    throw new UsageError('--token-file and --username need an HTTPS address');
  if (!isSsh && hostKey) throw new UsageError('--host-key needs an SSH address');
  if (!isSsh && flags.keyType) throw new UsageError('--key-type needs an SSH address');
  if (hostKey !== undefined && !/^SHA256:[A-Za-z\d+/]{43}$/.test(hostKey))
    throw invalid('host-key', hostKey, 'a fingerprint as ssh-keygen -l prints it: SHA256:…');
  if (branch !== undefined && !isBranchName(branch)) throw invalid('branch', branch, 'the name of a branch');
  if (statusUrl !== undefined && (!isHttpsUrl(statusUrl) || /[@?#]/.test(statusUrl)))
    throw new UsageError('--status-url must be an HTTPS address without credentials');
  const server = isSameServer(url, before) ? before : undefined;
  return {
    url,
    branch: branch ?? before?.branch,
    paths: flags.path?.map(insidePath('path')) ?? before?.paths ?? ['.'],
    files: flags.file?.map(insidePath('file')) ?? before?.files,
    profiles: flags.profile ?? before?.profiles,
    storageClass: flags.storageClass ?? before?.storageClass,
    intervalMs: durationOf('interval', flags.interval) ?? before?.intervalMs ?? 20 * SECOND,
    timeoutMs: durationOf('timeout', flags.timeout) ?? before?.timeoutMs ?? 5 * MINUTE,
    hostKey: hostKey ?? server?.hostKey,
    ca: caFile === undefined ? server?.ca : readFile(caFile, certificates),
    username: flags.username ?? server?.username,
    statusUrl: statusUrl?.replace(/\/$/, '') ?? server?.statusUrl,
    isPrivileged: flags.privileged ?? before?.isPrivileged,
    allowedPaths: allowedPathsOf(flags, before?.allowedPaths),
    keptEncrypted: keptEncryptedOf(flags, before?.keptEncrypted),
    pins: before?.pins,
    isPaused: before?.isPaused,
    build: buildOf(flags, before?.build),
    previews: previewsOf(flags, before),
    projects: before?.projects ?? [],
    sync: before?.sync ?? { number: 0 },
  };
}

/** The files see none of this shell's variables. */
function variablesOf(paths: readonly string[], { stderr }: CliContext): string {
  const sources = new Sources(diskFiles, projectPath(process.cwd()), (at, text) =>
    stderr.write(`Warning: ${printable(located(at, text))}\n`),
  );
  const isEncrypted = (path: string) =>
    diskFiles.stat(path)?.kind === 'file' && sopsFormatOf(Buffer.from(diskFiles.read(path, MAX_FILE_BYTES)));
  const encrypted = new CliError('--env-file takes a plain file; commit the encrypted one as .env instead');
  if (explained(() => paths.some((path) => isEncrypted(projectPath(resolve(path)))))) throw encrypted;
  const found = explained(() =>
    sources.variables(
      paths.map((path) => ({ path: projectPath(resolve(path)) })),
      () => undefined,
    ),
  );
  // A pipe can be read only once.
  if (found.has('sops_mac')) throw encrypted;
  return JSON.stringify(Object.fromEntries(found));
}

export async function keysOf(name: string, flags: AddFlags, before: Keys, context: CliContext): Promise<Keys> {
  const isKept = before.sshKey && (!flags.keyType || before.sshPublicKey?.startsWith(`ssh-${flags.keyType} `));
  const pair = isKept ? undefined : generateDeployKey(`skein-${name}`, flags.keyType);
  return {
    sshKey: pair?.private ?? before.sshKey,
    sshPublicKey: pair?.public ?? before.sshPublicKey,
    ageIdentity: before.ageIdentity ?? (await generateX25519Identity()),
    token: flags.tokenFile === undefined ? before.token : readFile(flags.tokenFile, token),
    statusToken: flags.statusTokenFile === undefined ? before.statusToken : readFile(flags.statusTokenFile, token),
    variables: flags.envFile ? variablesOf(flags.envFile, context) : before.variables,
  };
}
