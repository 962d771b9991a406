import 'reflect-metadata';
import { webcrypto } from 'node:crypto';
import { X509CertificateGenerator } from '@peculiar/x509';

/** Returns a self-signed certificate in PEM. */
export async function certificateValid(fromMs: number, untilMs: number): Promise<string> {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const keys = await webcrypto.subtle.generateKey(algorithm, false, ['sign', 'verify']);
  const [notBefore, notAfter] = [new Date(fromMs), new Date(untilMs)];
  const order = { name: 'CN=test', notBefore, notAfter, keys, signingAlgorithm: algorithm };
  return (await X509CertificateGenerator.createSelfSigned(order)).toString('pem');
}
