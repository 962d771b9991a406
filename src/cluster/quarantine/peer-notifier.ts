/**
 * Writes quarantine records through the API of other peers. The watchdog uses it while this peer's own store cannot
 * run, so that the next holder of a role knows of the item before it touches it. Best effort: if it fails, that peer is
 * stopped by its own watchdog.
 */
import { request } from 'node:https';
import type { Clock } from '../../base/clock.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText, type Logger } from '../../base/log.js';
import type { TlsMaterial } from '../../base/tls.js';
import { RECORD_NAMESPACE, toConfigMap, type QuarantineRecord } from './record.js';

/** The contact details that the agent thread sends to the watchdog in advance. */
export interface PeerContacts {
  readonly servers: readonly { readonly host: string; readonly port: number; readonly servername?: string }[];
  /** The certificate of a client that may write the records. */
  readonly tls: TlsMaterial;
}

const PATH = `/api/v1/namespaces/${RECORD_NAMESPACE}/configmaps`;
const TIMEOUT_MS = 10_000;
/** One peer is enough; the second is a fallback in case the first is down too. */
const PEERS_ASKED = 2;

export class PeerNotifier {
  contacts: PeerContacts | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
  ) {}

  /** Resolves when a peer has stored it, or none could. */
  create(record: QuarantineRecord): Promise<void> {
    return this.send('POST', PATH, JSON.stringify(toConfigMap(record)));
  }

  delete(name: string): Promise<void> {
    return this.send('DELETE', `${PATH}/${name}`, '');
  }

  private async send(method: string, path: string, body: string): Promise<void> {
    const { servers = [], tls } = this.contacts ?? {};
    if (servers.length === 0) return;
    const attempts = servers.slice(0, PEERS_ASKED).map((server) =>
      withTimeout(
        this.clock,
        TIMEOUT_MS,
        (signal) =>
          new Promise<void>((resolve, reject) => {
            const headers = { 'Content-Type': 'application/json' };
            const options = { ...server, ...tls, method, path, headers, signal, agent: false };
            const sent = request(options, (response) => {
              const { statusCode = 500 } = response.on('error', reject).resume();
              if (statusCode < 300 || statusCode === 404 || statusCode === 409) resolve();
              else reject(new Error(`${server.host}:${server.port} answered ${statusCode}`));
            });
            sent.on('error', reject).end(body);
          }),
      ),
    );
    try {
      await Promise.any(attempts);
    } catch (error) {
      const errors = (error as AggregateError).errors.map(errorText).join('; ');
      this.log.warn('cannot send a quarantine record to other peers', { error: errors });
    }
  }
}
