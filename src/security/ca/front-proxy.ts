/**
 * How a peer proves to an aggregated API server that it speaks for the user that it names (Kubernetes' request-header
 * authentication, "Authenticating Proxy"): by a client certificate of an authority that signs nothing else. It is not
 * the cluster's own, since everybody may have a certificate of that one in which he chose his name. Its key is derived
 * from the cluster's secret, so any peer can sign for itself, alone and after a restart.
 */
import { isTakenBack, type Clock } from '../../base/clock.js';
import { DerivedKeys, type SecretSource } from '../../base/derived-keys.js';
import { bundleOf, certificatesIn } from '../../platform/net/tls-renewals.js';
import { derivedPrivateKey } from './derived-key.js';
import type { Random } from '../../base/random.js';
import { ClusterCa, type CertificatePem } from './authority.js';
import { keyMatches, renewalDue, renewalDueMs } from './pem.js';

/** Both names are kubeadm's. */
const AUTHORITY = 'front-proxy-ca';
export const FRONT_PROXY_CLIENT = 'front-proxy-client';
const PURPOSE = 'front proxy authority';

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
}

/** One authority, or two during a key rotation. */
export class FrontProxy {
  private readonly authorities: DerivedKeys<Authority>;

  constructor(deps: Deps, clusterSecret: SecretSource) {
    this.authorities = new DerivedKeys(clusterSecret, (secret) => new Authority(deps, secret));
  }

  /** A certificate of each authority: no two peers show the same one, and each verifies what the others sign. */
  async authorityPem(): Promise<string> {
    return bundleOf(await Promise.all(this.authorities.trusted.map((authority) => authority.pem())));
  }

  /** Whether a published text is one certificate of each authority that will last. */
  isCurrent(pem: string): boolean {
    const [published, { trusted }] = [certificatesIn(pem), this.authorities];
    return published.length === trusted.length && trusted.every((one, i) => one.isCurrent(published[i] ?? ''));
  }

  /** The certificate to show now; another one in time before it expires. */
  credentials(): Promise<CertificatePem> {
    return this.authorities.active.credentials();
  }
}

class Authority {
  private readonly keyPem: string;
  private made: Promise<ClusterCa> | undefined;
  private client: (CertificatePem & { readonly madeMs: number; readonly dueMs: number }) | undefined;

  constructor(
    private readonly deps: Deps,
    clusterSecret: Uint8Array,
  ) {
    this.keyPem = derivedPrivateKey(clusterSecret, PURPOSE).export({ type: 'pkcs8', format: 'pem' }).toString();
  }

  async pem(): Promise<string> {
    return (await this.authority()).certPem;
  }

  isCurrent(pem: string): boolean {
    if (pem.split('-----BEGIN CERTIFICATE-----').length !== 2) return false;
    try {
      return keyMatches(pem, this.keyPem) && !renewalDue(pem, this.deps.clock.nowMs());
    } catch {
      return false;
    }
  }

  async credentials(): Promise<CertificatePem> {
    const nowMs = this.deps.clock.nowMs();
    if (this.client === undefined || nowMs > this.client.dueMs || isTakenBack(this.client.madeMs, nowMs)) {
      const ca = await this.authority();
      const issued = await ca.issueClient({ commonName: FRONT_PROXY_CLIENT, organizations: [] });
      this.client = { ...issued, madeMs: nowMs, dueMs: renewalDueMs(issued.certPem) };
    }
    return this.client;
  }

  private async authority(): Promise<ClusterCa> {
    if (this.made && renewalDue((await this.made).certPem, this.deps.clock.nowMs())) this.made = undefined;
    return (this.made ??= ClusterCa.ofKey(this.deps, this.keyPem, AUTHORITY));
  }
}
