/**
 * An HTTPS agent that also accepts a certificate with the same subject as its CA, as Go does. OpenSSL takes one for
 * self-signed, because Go gives it no authority key identifier. The webhooks of Knative and Tekton have such
 * certificates. Nothing is sent to a server before it is verified.
 */
import 'reflect-metadata';
import { X509Certificate } from 'node:crypto';
import { Agent, type AgentOptions, type RequestOptions } from 'node:https';
import { checkServerIdentity, type TLSSocket } from 'node:tls';
import { X509Certificate as Decoded } from '@peculiar/x509';
import type { Clock } from '../../base/clock.js';

/** `serverAuth` and `anyExtendedKeyUsage`. */
const SERVER_USAGES: ReadonlySet<string> = new Set(['1.3.6.1.5.5.7.3.1', '2.5.29.37.0']);
/** Such constraints are not evaluated here, so their CA does not count. */
const NAME_CONSTRAINTS = '2.5.29.30';
/** Key usage, alternative names, basic constraints and extended key usage. No other may be critical (RFC 5280, 4.2). */
const KNOWN_EXTENSIONS: ReadonlySet<string> = new Set(['2.5.29.15', '2.5.29.17', '2.5.29.19', '2.5.29.37']);
/** By their hash, if they name one. Like Go, this leaves out MD5 and SHA-1. */
const STRONG_SIGNATURES: ReadonlySet<string> = new Set(['SHA-256', 'SHA-384', 'SHA-512', 'Ed25519']);

function parsed(pem: string | Buffer): X509Certificate[] {
  try {
    return [new X509Certificate(pem)];
  } catch {
    // error-exempt: a bundle is read past damaged blocks.
    return [];
  }
}

/** The checks for which Node.js does not show enough of a certificate. */
function isUnderstood(leaf: X509Certificate, authority: X509Certificate): boolean {
  try {
    const [own, issuer] = [new Decoded(leaf.raw), new Decoded(authority.raw)];
    const { name = '', hash } = own.signatureAlgorithm as { name?: string; hash?: { name: string } };
    return (
      STRONG_SIGNATURES.has(hash?.name ?? name) &&
      issuer.extensions.every(({ type }) => type !== NAME_CONSTRAINTS) &&
      [...own.extensions, ...issuer.extensions].every(({ critical, type }) => !critical || KNOWN_EXTENSIONS.has(type))
    );
  } catch {
    // error-exempt: a certificate that cannot be decoded is refused.
    return false;
  }
}

function isIssuedBy(leaf: X509Certificate, authority: X509Certificate, nowMs: number): boolean {
  const isUsable = ({ validFrom, validTo, keyUsage }: X509Certificate) =>
    Date.parse(validFrom) <= nowMs &&
    nowMs <= Date.parse(validTo) &&
    (!keyUsage || keyUsage.some((usage) => SERVER_USAGES.has(usage)));
  return (
    authority.ca &&
    leaf.issuer === authority.subject &&
    [leaf, authority].every(isUsable) &&
    leaf.verify(authority.publicKey) &&
    isUnderstood(leaf, authority)
  );
}

function refusalOf(socket: TLSSocket, { ca = [], servername, host }: RequestOptions, nowMs: number): Error | undefined {
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  const refusal = Object.assign(new Error(code.toLowerCase().replaceAll('_', ' ')), { code });
  const presented = socket.getPeerCertificate();
  const misnamed = () => checkServerIdentity(servername || (host ?? ''), presented);
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return misnamed() ?? refusal;
  const [leaf] = code === 'DEPTH_ZERO_SELF_SIGNED_CERT' ? parsed(presented.raw) : [];
  const authorities = leaf ? [ca].flat().flatMap(parsed) : [];
  return leaf && authorities.some((one) => isIssuedBy(leaf, one, nowMs)) ? misnamed() : refusal;
}

export class BundleAgent extends Agent {
  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    options: AgentOptions = {},
  ) {
    // Node.js does not check the name again when it resumes a session.
    super({ ...options, maxCachedSessions: 0 });
  }

  override createConnection(options: RequestOptions): ReturnType<Agent['createConnection']> {
    if (!options.ca || options.rejectUnauthorized === false) return super.createConnection(options);
    const socket = super.createConnection({ ...options, rejectUnauthorized: false }) as TLSSocket;
    return socket.prependOnceListener('secureConnect', () => {
      const refusal = refusalOf(socket, options, this.clock.nowMs());
      if (refusal) socket.destroy(refusal);
    });
  }
}
