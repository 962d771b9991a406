/** Asks a zone's authoritative name servers for a record. A resolver would cache that the record does not exist yet. */
import { Resolver } from 'node:dns/promises';
import type { Clock } from '../base/clock.js';
import { errorText } from '../base/log.js';
import type { Random } from '../base/random.js';
import { exchange, valuesIn } from './exchange.js';
import type { DnsProvider, ServerAddress } from './settings.js';
import { queryMessage } from './wire.js';
import { DnsProviderError } from './zone.js';

const MAX_NAME_SERVERS = 13;

export async function isPublished(
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  provider: DnsProvider,
  name: string,
  values: readonly string[],
): Promise<boolean> {
  const servers = provider.nameServers.length > 0 ? provider.nameServers : await nameServersOf(provider.zone);
  const replies = await Promise.allSettled(
    servers
      .slice(0, MAX_NAME_SERVERS)
      .map(async (server) =>
        valuesIn(await exchange(clock, server, queryMessage(random.int(0x10000), name, 'TXT')), name, 'TXT'),
      ),
  );
  const answers = replies.flatMap((reply) => (reply.status === 'fulfilled' ? [reply.value] : []));
  if (answers.length === 0) {
    const reasons = replies.flatMap((reply) => (reply.status === 'rejected' ? [errorText(reply.reason)] : []));
    throw new DnsProviderError(`no name server of ${provider.zone} answers: ${[...new Set(reasons)].join('; ')}`);
  }
  return answers.every((answer) => values.every((value) => answer.includes(value)));
}

async function nameServersOf(zone: string): Promise<ServerAddress[]> {
  const hosts = await new Resolver({ timeout: 3_000, tries: 2 }).resolveNs(zone).catch((cause: unknown) => {
    throw new DnsProviderError(
      `cannot look up the name servers of ${zone} (${errorText(cause)}); name them in the provider's nameServers`,
      { cause },
    );
  });
  return hosts.map((host) => ({ host, port: 53 }));
}
