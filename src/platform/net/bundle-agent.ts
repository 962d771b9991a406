/**
 * An HTTPS agent that also accepts a certificate with the same subject as its CA, as Go does. OpenSSL takes one for
 * self-signed, because Go gives it no authority key identifier. The webhooks of Knative and Tekton have such
 * certificates. Nothing is sent to a server before it is verified.
 */
import { X509Certificate } from 'node:crypto';
import { Agent, type AgentOptions, type RequestOptions } from 'node:https';
import { checkServerIdentity, type TLSSocket } from 'node:tls';
import type { Clock } from '../../base/clock.js';

/** `serverAuth` and `anyExtendedKeyUsage`. */
const SERVER_USAGES: ReadonlySet<string> = new Set(['1.3.6.1.5.5.7.3.1', '2.5.29.37.0']);
/** The identifier of the extension in DER. Such constraints are not evaluated here, so their CA does not count. */
const NAME_CONSTRAINTS = Buffer.from('0603551d1e', 'hex');

function parsed(pem: string | Buffer): X509Certificate[] {
  try {
    return [new X509Certificate(pem)];
  } catch {
    // error-exempt: a bundle is read past damaged blocks.
    return [];
  }
}

function isIssuedBy(leaf: X509Certificate, authority: X509Certificate, nowMs: number): boolean {
  const isUsable = ({ validFrom, validTo, keyUsage }: X509Certificate) =>
    Date.parse(validFrom) <= nowMs &&
    nowMs <= Date.parse(validTo) &&
    (!keyUsage || keyUsage.some((usage) => SERVER_USAGES.has(usage)));
  return (
    authority.ca &&
    !authority.raw.includes(NAME_CONSTRAINTS) &&
    leaf.issuer === authority.subject &&
    [leaf, authority].every(isUsable) &&
    leaf.verify(authority.publicKey)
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
