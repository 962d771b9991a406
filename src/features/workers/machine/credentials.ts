/**
 * Keeps a worker's identity current: it follows the CA certificates and addresses that its peer names, and renews its
 * certificates.
 */
import { X509Certificate } from 'node:crypto';
import { WORKER_CERTIFICATES_PATH, type FeedInfo, type WorkerCertificates } from '../../../api/workers/protocol.js';
import type { Cancel } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { sameJson } from '../../../base/same-json.js';
import type { TlsMaterial, TlsRenewals } from '../../../base/tls.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import type { HttpConnection } from '../../../client/http-connection.js';
import { certificatesIn, isFor, issuerHashOf, newWorkerKey, publicKeyOf, type WorkerIdentity } from './identity.js';

export interface CredentialsDeps extends ControllerDeps {
  readonly save: (identity: WorkerIdentity) => Promise<void>;
  /** Throws while no peer is connected. */
  readonly connection: () => Pick<HttpConnection, 'json'>;
}

const KEY = 'credentials';
const MAX_KEPT_SERVERS = 16;
const LOOK_MS = 10 * 60_000;
/** A clock that is far off must not make it ask without end. */
const LEAST_RENEWAL_MS = 10_000;
/** How far a certificate's validity is backdated. */
const BACKDATE_MS = 24 * 3_600_000;

/** When a third of its life is left, as a peer's. */
function renewalDueMs({ validFrom, validTo }: X509Certificate): number {
  const endMs = Date.parse(validTo);
  return endMs - Math.max(0, endMs - Date.parse(validFrom) - BACKDATE_MS) / 3;
}

export class WorkerCredentials implements Service, TlsRenewals {
  readonly name = 'worker-credentials';
  private readonly controller: Controller;
  private readonly listeners = new Set<(tls: TlsMaterial) => void>();
  private feedInfo: Pick<FeedInfo, 'ca' | 'issuer' | 'servers'> | undefined;
  /** The last certificate of a CA that it has left. Peers switch at different times, and it must not go back. */
  private former: X509Certificate | undefined;

  constructor(
    private readonly deps: CredentialsDeps,
    private current: WorkerIdentity,
  ) {
    this.controller = new Controller(deps, { name: this.name, waitFor: [], reconcile: () => this.reconcile() });
  }

  get identity(): WorkerIdentity {
    return this.current;
  }

  /** The TLS material for the kubelet's server. */
  get tls(): TlsMaterial {
    return { key: this.current.keyPem, cert: this.current.certificates.serving, ca: this.current.ca };
  }

  get clientTls(): TlsMaterial {
    return { ...this.tls, cert: this.current.certificates.client };
  }

  onRenewal(listener: (tls: TlsMaterial) => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  follow({ ca, issuer, servers: named, lacksServers }: FeedInfo): void {
    // A peer that knows only itself must not make this worker forget the others.
    const known = (this.feedInfo ?? this.current).servers;
    const kept = lacksServers ? known.filter((server) => !named.includes(server)).slice(0, MAX_KEPT_SERVERS) : [];
    const servers = [...named, ...kept];
    if (sameJson(this.feedInfo, { ca, issuer, servers })) return;
    this.feedInfo = { ca, issuer, servers };
    this.controller.queue.add(KEY);
  }

  start(): Promise<void> {
    return this.controller.start();
  }

  stop(): Promise<void> {
    return this.controller.stop();
  }

  private async reconcile() {
    const { clock, log, connection } = this.deps;
    if (!this.feedInfo) return {};
    const { ca, issuer, servers } = this.feedInfo;
    const signer = new X509Certificate(issuer);
    if (!certificatesIn(ca).some(({ publicKey }) => publicKey.equals(signer.publicKey)))
      throw new Error("the peer's CA bundle lacks the CA that signs");
    await this.change({ ca, servers });
    const own = () => new X509Certificate(this.current.certificates.client);
    const before = own();
    const isBehind = this.former?.verify(signer.publicKey) === true && issuerHashOf(this.current) !== '';
    const isOfOtherCa = !before.verify(signer.publicKey) && !isBehind;
    if (isOfOtherCa || clock.nowMs() > renewalDueMs(own())) {
      const keyPem = newWorkerKey();
      const body = JSON.stringify({ publicKey: publicKeyOf(keyPem).toString('base64') });
      const call = { method: 'POST', path: WORKER_CERTIFICATES_PATH, body };
      const { client, serving } = await connection().json<WorkerCertificates>(call);
      if (!isFor(client, keyPem) || !isFor(serving, keyPem))
        throw new Error('the new certificates are for another key');
      await this.change({ keyPem, certificates: { client, serving } });
      if (isOfOtherCa && own().verify(signer.publicKey)) this.former = before;
      log.info("renewed this worker's certificates");
    }
    return { requeueAfterMs: Math.min(LOOK_MS, Math.max(LEAST_RENEWAL_MS, renewalDueMs(own()) - clock.nowMs())) };
  }

  private async change(fields: Partial<WorkerIdentity>): Promise<void> {
    const [before, tls] = [this.current, this.tls];
    const next = { ...before, ...fields };
    if (sameJson(before, next)) return;
    await this.deps.save(next);
    this.current = next;
    if (!sameJson(tls, this.tls)) for (const listener of this.listeners) listener(this.tls);
  }
}
