/** Publishes the TXT records of DNS-01 challenges at the hosts' DNS providers, and removes them afterwards. */
import { pollUntil } from '../../../../base/poll.js';
import type { Clock } from '../../../../base/clock.js';
import { inNetwork, parseAddress, requireNetwork } from '../../../../base/ip-address.js';
import { errorText, type Logger } from '../../../../base/log.js';
import type { DnsNetwork } from '../../../../dns-providers/network.js';
import type { DnsProvider } from '../../../../dns-providers/settings.js';
import { planCopies, planCopyRemoval } from '../../../../dns-providers/wildcard-copies.js';
import type { Answer } from '../../../../dns-providers/zone.js';

/** After this timeout, validation is requested anyway: the ACME server may see different name servers than we do. */
const PROPAGATION_MS = 180_000;
/** The same timeout while no name server can be queried: long enough for most providers to publish a record. */
const UNCHECKED_MS = 30_000;
const POLL_MS = 1_000;
const PRIVATE = ['10.0.0.0/8', '100.64.0.0/10', '127.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7'].map(
  requireNetwork,
);

function mayBePublic({ value }: Answer): boolean {
  const address = parseAddress(value);
  return address === undefined || !PRIVATE.some((network) => inNetwork(address, network));
}

/**
 * The hosts to validate by DNS-01. A public host that resolves through a wildcard record is left to HTTP-01, which
 * changes nothing in its zone. The ACME server may not reach it, so the two methods take turns after `failures` failed
 * orders.
 */
export async function chooseDnsHosts(
  network: DnsNetwork,
  providers: ReadonlyMap<string, DnsProvider>,
  failures: number,
): Promise<string[]> {
  const hosts: string[] = [];
  for (const [host, provider] of providers) {
    const mayUseHttp = failures % 2 === 0 && !host.startsWith('*.');
    if (!mayUseHttp || !(await (await network.zone(provider)).wildcardFor(host)).some(mayBePublic)) hosts.push(host);
  }
  return hosts;
}

export interface DnsChallenges {
  /** `answers` is by host. Returns once the zones' name servers have the records. */
  readonly publish: (answers: ReadonlyMap<string, string>) => Promise<void>;
  /** Never rejects, but logs a record that is left behind. */
  readonly clear: () => Promise<void>;
}

interface ChallengeRecord {
  readonly provider: DnsProvider;
  /** The host name without the `*.` of a wildcard. */
  readonly host: string;
  readonly name: string;
  readonly values: readonly string[];
}

export function dnsChallenges(
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  network: DnsNetwork,
  providers: ReadonlyMap<string, DnsProvider>,
  signal: AbortSignal,
): DnsChallenges {
  const records: ChallengeRecord[] = [];

  async function add(record: ChallengeRecord): Promise<void> {
    const { provider, host, name, values } = record;
    const zone = await network.zone(provider);
    const copies = await planCopies(zone, provider, record);
    if (copies.length > 0) {
      // A key that may write only challenges must still get its certificate.
      await zone.apply(copies).catch((error: unknown) =>
        log.warn('could not copy a wildcard record: the host does not resolve during its DNS-01 challenge', {
          host,
          error: errorText(error),
        }),
      );
    }
    await zone.apply([{ action: 'add', name, type: 'TXT', values }]);
  }

  async function remove(record: ChallengeRecord): Promise<void> {
    const { provider, name, values } = record;
    const zone = await network.zone(provider);
    await zone.apply([{ action: 'remove', name, type: 'TXT', values }]);
    const copies = await planCopyRemoval(zone, record);
    if (copies.length > 0) await zone.apply(copies);
  }

  async function awaitRecord({ provider, name, values }: ChallengeRecord, sinceMs: number): Promise<void> {
    let [hasAnswered, hasFailed] = [false, false];
    const isOver = async () => {
      try {
        if (await network.isPublished(provider, name, values)) return true;
        hasAnswered = true;
      } catch (error) {
        if (!hasFailed) log.warn('could not check a DNS-01 record', { name, error: errorText(error) });
        hasFailed = true;
        // A name server that has responded without the record is worth waiting for.
        if (!hasAnswered && clock.monotonicMs() - sinceMs >= UNCHECKED_MS) return true;
      }
      return false;
    };
    const leftMs = sinceMs + PROPAGATION_MS - clock.monotonicMs();
    if (!(await pollUntil(clock, POLL_MS, leftMs, isOver, signal)))
      log.warn('a DNS-01 record was not seen on all name servers in time', { name });
  }

  return {
    async publish(answers) {
      for (const [host, provider] of providers) {
        const answer = answers.get(host);
        if (answer === undefined) continue;
        const base = host.replace(/^\*\./, '');
        const record = { provider, host: base, name: `_acme-challenge.${base}`, values: [answer] };
        records.push(record);
        await add(record);
      }
      const sinceMs = clock.monotonicMs();
      for (const record of records) await awaitRecord(record, sinceMs);
    },
    async clear() {
      for (const record of records) {
        await remove(record).catch((error: unknown) =>
          log.warn('could not remove a DNS-01 record', { name: record.name, error: errorText(error) }),
        );
      }
    },
  };
}
