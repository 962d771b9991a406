/**
 * Reads a target's URL and credentials. What passes contains nothing that ssh or restic could take for an option. Pure.
 */
import type { Secret } from '../types/core-v1.js';
import { BACKUP_NAMESPACE, BackupError, type BackupTarget } from './resources.js';

export type TargetPlace = Omit<BackupTarget, 'secretName'>;

/** The keys of a target's Secret. */
export interface Credentials {
  readonly passphrase: string;
  readonly accessKeyId?: string | undefined;
  readonly secretAccessKey?: string | undefined;
  readonly sshKey?: string | undefined;
}

export type Location =
  | { readonly type: 's3'; readonly url: string; readonly bucketLookup?: string }
  | {
      readonly type: 'sftp';
      readonly user: string;
      readonly host: string;
      readonly port: number;
      readonly path: string;
      readonly hostKey: string;
    };

const MAX_URL_LENGTH = 1024;
const S3 = /^s3:(?:https?:\/\/)?(?:[a-z\d][a-z\d.-]*|\[[\da-f:]+\])(?::(\d{1,5}))?\/(\w[\w./-]*)$/i;
/**
 * Whether the bucket's name goes into the host name or the path. The option is part of the URL, so that existing
 * clusters need no new field.
 */
const [LOOKUP_OPTION, BUCKET_LOOKUPS] = ['?bucket-lookup=', ['dns', 'path']] as const;
const SFTP_URL = /^sftp:\/\/(\w[\w.-]*)@([a-z\d][a-z\d.-]*|\[[\da-f:]+\])(?::(\d{1,5}))?\/([\w./][\w./-]*)$/i;
const SFTP_SHORT = /^sftp:(\w[\w.-]*)@([a-z\d][a-z\d.-]*):([\w./][\w./-]*)$/i;
const KEY_TYPE = /^(?:ssh-ed25519|ssh-rsa|ecdsa-sha2-nistp(?:256|384|521))$/;
const BASE64 = /^[A-Za-z\d+/]{40,4000}={0,2}$/;
const FORMS = 's3:https://HOST/BUCKET[/PREFIX], sftp:USER@HOST:PATH or sftp://USER@HOST:PORT/PATH';

/** Throws {@link BackupError}. The URL is not repeated in it, since a wrong one may hold a password. */
export function locationOf({ url, hostKey, region }: TargetPlace): Location {
  const invalid = new BackupError(`the target must be ${FORMS}, with only letters, digits and "._-" in names`);
  if (url.length > MAX_URL_LENGTH || url.split(/[/:]/).includes('..')) throw invalid;
  if (region !== undefined && !/^[\w-]{1,64}$/.test(region)) throw new BackupError('the region is invalid');
  const bucketLookup = BUCKET_LOOKUPS.find((style) => url.endsWith(LOOKUP_OPTION + style));
  const plain = bucketLookup ? url.slice(0, url.lastIndexOf(LOOKUP_OPTION)) : url;
  const s3 = S3.exec(plain);
  if (s3 && isPort(s3[1])) return { type: 's3', url: plain, ...(bucketLookup && { bucketLookup }) };
  const [long, short] = [SFTP_URL.exec(url), SFTP_SHORT.exec(url)];
  const [user, host, port, path] = long ? long.slice(1) : [short?.[1], short?.[2], undefined, short?.[3]];
  if (user === undefined || host === undefined || path === undefined || !isPort(port)) throw invalid;
  if (hostKey === undefined) throw new BackupError("an SFTP target needs the server's public host key");
  const bare = host.replace('[', '').replace(']', '');
  return { type: 'sftp', user, host: bare, port: Number(port ?? 22), path, hostKey: hostKeyIn(hostKey) };
}

const isPort = (text = '22') => Number(text) >= 1 && Number(text) <= 65_535;

/** `TYPE BASE64` lines, from a `.pub` file or the output of ssh-keyscan. Throws {@link BackupError}. */
export function hostKeyIn(text: string): string {
  const keys = text.split('\n').flatMap((line) => {
    const words = line.trim().split(/\s+/);
    const at = words.findIndex((word) => KEY_TYPE.test(word));
    // Comments, and markers such as @revoked.
    const isKey = (at === 0 || at === 1) && !/^[#@]/.test(words[0] ?? '') && BASE64.test(words[at + 1] ?? '');
    return isKey ? [`${words[at]} ${words[at + 1]}`] : [];
  });
  if (keys.length === 0) throw new BackupError('the host key must be a public key such as "ssh-ed25519 AAAA…"');
  return keys.join('\n');
}

/**
 * Throws {@link BackupError}. Without keys of its own, restic would search for the machine's credentials, including at
 * the cloud's metadata server.
 */
export function checkCredentials(location: Location, credentials: Credentials): void {
  const needed = location.type === 's3' ? (['accessKeyId', 'secretAccessKey'] as const) : (['sshKey'] as const);
  for (const key of ['passphrase', ...needed] as const) {
    const value = credentials[key];
    if (!value) throw new BackupError(`the target's credentials lack ${key}`);
    if (key !== 'sshKey' && /[\n\0]/.test(value)) throw new BackupError(`${key} must be one line`);
  }
}

export function credentialsIn({ data = {} }: Secret): Credentials {
  const read = (key: string) =>
    Buffer.from(data[key] ?? '', 'base64')
      .toString()
      .trim();
  return {
    passphrase: read('passphrase'),
    accessKeyId: read('accessKeyId'),
    secretAccessKey: read('secretAccessKey'),
    sshKey: read('sshKey'),
  };
}

export function secretWith(name: string, credentials: Credentials): Secret {
  const data = (Object.entries(credentials) as [string, string | undefined][]).flatMap(([key, value]) =>
    value ? [[key, Buffer.from(value).toString('base64')] as const] : [],
  );
  const metadata = { namespace: BACKUP_NAMESPACE, name };
  return { apiVersion: 'v1', kind: 'Secret', metadata, type: 'Opaque', data: Object.fromEntries(data) };
}
