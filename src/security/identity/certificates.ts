/**
 * This peer's certificate (for its API, its kubelet and as a client of others) and the one in `admin.kubeconfig`,
 * renewed in time while the agent runs, as kubelet's certificate rotation does, and when this machine gets another
 * address or name. Connections go on with what they began with; new ones get the new certificate. Renewals that fail
 * are tried again at the next look. One look at a time.
 */
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { TlsMaterial, TlsRenewals } from '../../base/tls.js';
import { bundleOf } from '../../platform/net/tls-renewals.js';
import { ADMIN, type CertificatePem, type ServingRequest } from '../ca/authority.js';
import { renewCertificate } from '../ca/founding.js';
import { renewalDue } from '../ca/pem.js';
import { adminKubeconfig } from './admin-kubeconfig.js';
import type { Keyring } from './keyring.js';
import { KUBELET_CLIENT_USER } from '../../api/skein/node-kinds.js';

export interface CertificateSettings {
  readonly dataDir: string;
  /** The server in `admin.kubeconfig`, as it is now. */
  readonly apiUrl: () => string;
  /** What this machine is called now. */
  readonly request: () => Pick<ServingRequest, 'addresses' | 'dnsNames' | 'serviceIp'>;
  /** The lifetime of new certificates, in milliseconds: they are renewed when a third of it is left. */
  readonly lifeMs: number;
}

/** The check interval in milliseconds; a tenth of the certificate's lifetime is used if that is shorter. */
const LOOK_MS = 10 * 60_000;

const withChain = ({ keyPem, certPem }: CertificatePem, chain: readonly string[] | undefined) => ({
  key: keyPem,
  cert: chain ? bundleOf([certPem, ...chain]) : certPem,
});

export class Certificates implements Service, TlsRenewals {
  readonly name = 'certificates';
  private readonly listeners = new Set<(tls: TlsMaterial) => void>();
  private admin: { readonly certPem: string; readonly apiUrl: string; readonly caPem: string } | undefined;
  /** This certificate is kept only in memory, and is renewed together with the administrator's. */
  private kubeletClient: Omit<TlsMaterial, 'ca'> | undefined;
  private looking: Promise<void> = Promise.resolve();
  private waiting = false;
  private cancels: Cancel[] = [];
  /** The kubelet uses one certificate as both server and client. */
  private readonly failures;

  constructor(
    private readonly deps: {
      readonly clock: Clock;
      readonly random: Random;
      readonly log: Logger;
      readonly metrics?: Metrics;
    },
    private readonly keyring: Keyring,
    private readonly settings: CertificateSettings,
  ) {
    this.failures = [
      'kubelet_certificate_manager_client_expiration_renew_errors',
      'kubelet_server_expiration_renew_errors',
    ].map((name) => deps.metrics?.counter(name, 'Renewals of the certificate that failed'));
    keyring.onKeysChange(() => this.announce());
  }

  get tls(): TlsMaterial {
    const { identity, trustedPem } = this.keyring;
    return { ...withChain(identity, identity.caChain), ca: trustedPem };
  }

  /**
   * The TLS material for calls to upstream kubelets, which do not accept a peer's own certificate as an API server's.
   */
  get kubeletClientTls(): TlsMaterial {
    return { ...this.tls, ...this.kubeletClient };
  }

  onRenewal(listener: (tls: TlsMaterial) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /**
   * Writes `admin.kubeconfig` again, since addresses may have changed. To be called when the store of the data
   * directory is this agent's: a second one started by mistake must not spoil it for the first.
   */
  async start(): Promise<void> {
    await this.keyring.renew();
    await this.writeAdmin();
    const look = () => void this.refresh();
    this.cancels = [
      this.deps.clock.interval(Math.min(LOOK_MS, this.settings.lifeMs / 10), look),
      this.deps.clock.onStep(look),
    ];
  }

  async stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    await this.settled();
  }

  /** Looks now, and resolves when what was due is renewed. */
  refresh(): Promise<void> {
    if (!this.waiting) {
      this.waiting = true;
      this.looking = this.looking.then(() => {
        this.waiting = false;
        return this.look();
      });
    }
    return this.looking;
  }

  /** Resolves when no check is in progress. */
  async settled(): Promise<void> {
    await this.looking;
  }

  private async look(): Promise<void> {
    const { clock, log } = this.deps;
    try {
      const { dataDir, request, apiUrl, lifeMs } = this.settings;
      const { admin } = this;
      const { keyring } = this;
      await keyring.renew();
      const isOutdated = admin?.apiUrl !== apiUrl() || admin.caPem !== keyring.trustedPem;
      if (admin && (isOutdated || renewalDue(admin.certPem, clock.nowMs()))) await this.writeAdmin();
      const before = keyring.identity.certPem;
      await keyring.update((identity) => renewCertificate(this.deps, dataDir, identity, { ...request(), lifeMs }));
      if (keyring.identity.certPem === before) return;
      log.info("renewed this peer's certificate");
      this.announce();
    } catch (error) {
      for (const counter of this.failures) counter?.inc();
      log.error('a certificate could not be renewed; trying again', { error: errorText(error) });
    }
  }

  private announce(): void {
    for (const listener of this.listeners) listener(this.tls);
  }

  /** Full rights, so 0600. */
  private async writeAdmin(): Promise<void> {
    const { dataDir, lifeMs } = this.settings;
    const apiUrl = this.settings.apiUrl();
    const { ca, trustedPem: caPem, identity } = this.keyring;
    const issued = await ca.issueClient({ ...ADMIN, lifeMs });
    const path = join(dataDir, 'admin.kubeconfig');
    await writeFile(`${path}.new`, adminKubeconfig(identity.clusterId, apiUrl, caPem, issued), { mode: 0o600 });
    await rename(`${path}.new`, path);
    const client = await ca.issueClient({ commonName: KUBELET_CLIENT_USER, organizations: [], lifeMs });
    this.kubeletClient = withChain(client, identity.caChain);
    this.admin = { certPem: issued.certPem, apiUrl, caPem };
  }
}
