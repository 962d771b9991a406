/** Publishes the TXT records of DNS-01 challenges at the hosts' DNS providers, and removes them afterwards. */
import type { Clock } from '../../../../base/clock.js';
import { errorText, type Logger } from '../../../../base/log.js';
import type { DnsNetwork } from '../../../../dns-providers/network.js';
import type { DnsProvider } from '../../../../dns-providers/settings.js';

/** After this the ACME server is asked anyway: the name servers that it sees may be others than ours. */
const PROPAGATION_MS = 180_000;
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
  return {
    async publish(answers) {
      for (const [host, provider] of providers) {
        const answer = answers.get(host);
        if (answer === undefined) continue;
        const record = { provider, name: `_acme-challenge.${host.replace(/^\*\./, '')}`, values: [answer] };
        records.push(record);
        await change('add', record);
      }
      const until = clock.monotonicMs() + PROPAGATION_MS;
      for (const { provider, name, values } of records) {
        while (clock.monotonicMs() < until && (await network.isPublished(provider, name, values)) !== true) {
          await clock.sleep(POLL_MS, signal);
        }
      }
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
