/**
 * Asks other registries from this peer, with this machine's certificates, mirrors and proxy. It reaches only what a
 * pod's pull could make a node reach. A tag is read by HEAD, which Docker Hub does not count as a pull.
 */
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { withTimeout } from '../../base/timeout.js';
import type { Login, LoginCheck } from '../../api/skein/registry-logins.js';
import type { Secret } from '../../api/types/core-v1.js';
import { registryAuths } from '../../node/kubelet/registry-auth.js';
import { isValidReference, parseReference, type Reference } from '../../node/runtime/containerd/references.js';
import { RegistryClient, type Credentials } from '../../node/runtime/containerd/registry/client.js';
import { CERTS_DIRECTORIES, endpointsOf } from '../../node/runtime/containerd/registry/endpoints.js';
import { TlsContexts } from '../../node/runtime/containerd/registry/tls-contexts.js';
import { Transport } from '../../node/runtime/containerd/registry/transport.js';

const TIMEOUT_MS = 20_000;

export class Registries {
  private readonly network = { environment: process.env };
  private readonly tls = new TlsContexts(this.network.environment);

  constructor(private readonly clock: Clock) {}

  /** Tries the logins in the order in which a pull does. */
  async digestOf(name: string, secrets: readonly Secret[]): Promise<string> {
    const reference = parseReference(name);
    if (!isValidReference(reference)) throw new Error('invalid reference format');
    const logins = registryAuths(secrets, name);
    const resolve = (login?: Credentials) => this.ask(reference, login, (client) => client.resolve(reference.version));
    return logins.slice(1).reduce((tried, login) => tried.catch(() => resolve(login)), resolve(logins[0]));
  }

  async check({ registry, ...login }: Login): Promise<LoginCheck> {
    try {
      if (!isValidReference({ registry, repository: 'any', version: 'any' })) throw new Error('invalid registry');
      const isAccepted = await this.ask({ registry, repository: '', version: '' }, login, (client) => client.accepts());
      return { outcome: isAccepted ? 'accepted' : 'refused' };
    } catch (error) {
      return { outcome: 'unknown', message: errorText(error) };
    }
  }

  private async ask<T>(
    reference: Reference,
    login: Credentials | undefined,
    work: (client: RegistryClient) => Promise<T>,
  ) {
    const { clock } = this;
    const all = await endpointsOf(reference.registry, CERTS_DIRECTORIES);
    const endpoints = all.filter(({ isMirror }) => reference.repository !== '' || !isMirror);
    return withTimeout(clock, TIMEOUT_MS, (signal) => {
      const transport = new Transport(clock, this.network, this.tls, signal);
      return work(new RegistryClient({ clock, transport, signal }, endpoints, reference, login));
    });
  }
}
