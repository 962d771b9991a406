/** The self-signed certificate for hosts that have none of their own. */
import 'reflect-metadata';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { webcrypto } from 'node:crypto';
import { PemConverter, X509CertificateGenerator } from '@peculiar/x509';

const DAY_MS = 86_400_000;
const YEARS = 20;

/** What a client is shown that asks for a host without a certificate; made once. */
export async function defaultCertificate(directory: string, nowMs: number): Promise<string> {
  const path = join(directory, 'fallback.pem');
  const present = await readFile(path, 'utf8').catch(() => '');
  if (present.includes('PRIVATE KEY')) return present;
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: 'CN=skein default certificate',
    notBefore: new Date(nowMs - DAY_MS),
    notAfter: new Date(nowMs + YEARS * 365 * DAY_MS),
    signingAlgorithm: algorithm,
    keys,
  });
  const key = PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', keys.privateKey), 'PRIVATE KEY');
  const pem = `${certificate.toString('pem')}\n${key}\n`;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await writeFile(path, pem, { mode: 0o600 });
  return pem;
}
