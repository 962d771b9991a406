/**
 * The issuer's settings: the ConfigMap `kube-system/skein-acme` with `server`, `email` and `ca`, all optional. The
 * account's key is in the Secret of the same name; `kid` and `hmacKey` there bind it to an existing account at the
 * issuer.
 */
import type { ConfigMap, Secret } from '../../../../api/types/core-v1.js';
import type { IssuerSettings } from './issuer.js';

export const ACME_NAMESPACE = 'kube-system';
export const ACME_NAME = 'skein-acme';
const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory';

/** Throws when something in it cannot be used. */
export function readSettings(
  map: ConfigMap | undefined,
  account: Secret | undefined,
): Omit<IssuerSettings, 'accountKey'> & { readonly accountKey: string | undefined } {
  const { server = LETS_ENCRYPT, email, ca } = map?.data ?? {};
  const wrong = (key: string, why: string) => new Error(`ConfigMap ${ACME_NAMESPACE}/${ACME_NAME}: ${key} ${why}`);
  const url = server.trim();
  if (!URL.canParse(url) || new URL(url).protocol !== 'https:') throw wrong('server', 'must be an https URL');
  if (email !== undefined && !/^[^\s@,?]+@[^\s@,?]+$/.test(email.trim()))
    throw wrong('email', 'is not an email address');
  if (ca !== undefined && !ca.includes('-----BEGIN CERTIFICATE-----')) throw wrong('ca', 'must be certificates in PEM');
  const secret = (key: string) => {
    const value = account?.data?.[key];
    return value === undefined ? undefined : Buffer.from(value, 'base64').toString('utf8').trim();
  };
  const [kid, hmacKey] = [secret('kid'), secret('hmacKey')];
  return {
    server: url,
    email: email?.trim(),
    ca,
    binding: kid !== undefined && hmacKey !== undefined ? { kid, hmacKey } : undefined,
    accountKey: secret('key'),
  };
}
