/** Publishes the TXT records of DNS-01 challenges at the hosts' DNS providers, and removes them afterwards. */
import type { Clock } from '../../../../base/clock.js';
import { errorText, type Logger } from '../../../../base/log.js';
import type { DnsNetwork } from '../../../../dns-providers/network.js';
import type { DnsProvider } from '../../../../dns-providers/settings.js';

/** After this the ACME server is asked anyway: the name servers that it sees may be others than ours. */
const PROPAGATION_MS = 180_000;
/** The same, while no name server can be asked: long enough for most providers to publish a record. */
const UNCHECKED_MS = 30_000;
const POLL_MS = 1_000;

export interface DnsChallenges {
  /** `answers` is by host. Returns once the zones' name servers have the records. */
  readonly publish: (answers: ReadonlyMap<string, string>) => Promise<void>;
  /** Never rejects: a record that is left behind does no harm. */
  readonly clear: () => Promise<void>;
}

interface ChallengeRecord {
  readonly provider: DnsProvider;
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
  const change = async (action: 'add' | 'remove', { provider, name, values }: ChallengeRecord) =>
    (await network.zone(provider)).apply([{ action, name, type: 'TXT', values }]);

  async function awaitRecord({ provider, name, values }: ChallengeRecord, sinceMs: number): Promise<void> {
    let [hasAnswered, hasFailed] = [false, false];
    while (clock.monotonicMs() - sinceMs < PROPAGATION_MS) {
      try {
        if (await network.isPublished(provider, name, values)) return;
        hasAnswered = true;
      } catch (error) {
        if (!hasFailed) log.warn('could not check a DNS-01 record', { name, error: errorText(error) });
        hasFailed = true;
        // A name server that has said it lacks the record is worth waiting for.
        if (!hasAnswered && clock.monotonicMs() - sinceMs >= UNCHECKED_MS) return;
      }
      await clock.sleep(POLL_MS, signal);
    }
    log.warn('a DNS-01 record was not seen on all name servers in time', { name });
  }

  return {
    async publish(answers) {
      for (const [host, provider] of providers) {
        const answer = answers.get(host);
        if (answer === undefined) continue;
        const record = { provider, name: `_acme-challenge.${host.replace(/^\*\./, '')}`, values: [answer] };
        records.push(record);
        await change('add', record);
      }
      const sinceMs = clock.monotonicMs();
      for (const record of records) await awaitRecord(record, sinceMs);
    },
    async clear() {
      for (const record of records) {
        await change('remove', record).catch((error: unknown) =>
          log.warn('could not remove a DNS-01 record', { name: record.name, error: errorText(error) }),
        );
      }
    },
  };
}
