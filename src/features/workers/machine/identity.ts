/**
 * A worker's identity: one file with its own keys and what the cluster gave it. It holds none of the cluster's keys.
 */
import { createHash, createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { WorkerJoinReply } from '../../../api/workers/protocol.js';
import { WORKER_FILE } from '../../../security/ca/has-identity.js';
import { writePrivate } from './files.js';

export interface WorkerIdentity extends WorkerJoinReply {
  readonly nodeName: string;
  /** The private key of its certificates; new at each renewal. */
  readonly keyPem: string;
  /** The key that it joined with, whose hash is its id. With a new token it proves that the Node is this machine's. */
  readonly joinKeyPem: string;
  /** The id of the token that it joined with. */
  readonly tokenId: string;
  /**
   * The `host:port` of that token. It is kept permanently, because peers do not know a DNS name or NAT address by which
   * they are reached.
   */
  readonly joinedAt: readonly string[];
}

export async function loadWorkerIdentity(dataDir: string): Promise<WorkerIdentity | undefined> {
  const path = join(dataDir, WORKER_FILE);
  try {
    const identity = JSON.parse(await readFile(path, 'utf8')) as WorkerIdentity;
    if (!isFor(identity.certificates.client, identity.keyPem)) throw new Error('its key and certificate do not match');
    return identity;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new Error(`${path} is damaged: remove this worker from the cluster, reset it and join again`, { cause });
  }
}

export const saveWorkerIdentity = (dataDir: string, identity: WorkerIdentity): Promise<void> =>
  writePrivate(join(dataDir, WORKER_FILE), [`${JSON.stringify(identity, undefined, 2)}\n`]);

/** SubjectPublicKeyInfo. */
export const publicKeyOf = (keyPem: string): Buffer => createPublicKey(keyPem).export({ format: 'der', type: 'spki' });

export const isFor = (certPem: string, keyPem: string): boolean =>
  new X509Certificate(certPem).publicKey.equals(createPublicKey(keyPem));

export const certificatesIn = (bundle: string): X509Certificate[] =>
  bundle
    .split('-----END CERTIFICATE-----')
    .slice(0, -1)
    .map((block) => new X509Certificate(`${block.trim()}\n-----END CERTIFICATE-----`));

/** SHA-256 of the CA certificate that signed the worker's, base64url; empty when it trusts that CA no more. */
export function issuerHashOf({ ca, certificates }: Pick<WorkerIdentity, 'ca' | 'certificates'>): string {
  const own = new X509Certificate(certificates.client);
  const issuer = certificatesIn(ca).find(({ publicKey }) => own.verify(publicKey));
  return issuer ? createHash('sha256').update(issuer.raw).digest('base64url') : '';
}

export const newWorkerKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'pem', type: 'pkcs8' }).toString();
