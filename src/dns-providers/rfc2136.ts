/** A zone on a name server that takes dynamic updates signed with a TSIG key: BIND, Knot, PowerDNS. */
import type { Clock } from '../base/clock.js';
import { errorText } from '../base/log.js';
import type { Random } from '../base/random.js';
import { exchange, valuesIn } from './exchange.js';
import type { DnsProvider, Rfc2136Access } from './settings.js';
import { queryMessage, readReply, sign, updateMessage, type Reply } from './wire.js';
import { aliasError, ANSWER_TYPES, DnsProviderError, type Answer, type DnsZone, type RecordType } from './zone.js';

const MAX_NAME_LENGTH = 253;
const NXDOMAIN = 3;
const YXRRSET = 7;
const FAILURES: ReadonlyMap<number, string> = new Map([
  [1, 'it did not understand the request (FORMERR)'],
  [2, 'it failed (SERVFAIL)'],
  [4, 'it takes no updates (NOTIMP)'],
  [5, 'it refused the request (REFUSED); check the zone and what the key may update'],
  [9, 'it does not accept the key for this zone (NOTAUTH)'],
  [10, 'the name is not in its zone (NOTZONE)'],
  [16, 'the TSIG secret is wrong (BADSIG)'],
  [17, 'it does not accept this TSIG key (BADKEY)'],
  [18, 'its clock differs from ours by more than 5 minutes (BADTIME)'],
]);

export function rfc2136Zone(
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  { zone, ttlSeconds }: DnsProvider,
  { server, key }: Rfc2136Access,
): DnsZone {
  const failure = (why: string) => new DnsProviderError(`name server ${server.host} port ${server.port}: ${why}`);

  /** `expected` is the one error code that is an answer to this request. */
  async function send(request: Buffer, expected: number): Promise<{ message: Buffer; rcode: number }> {
    const { signed, mac } = sign(request, key, clock.nowMs());
    const message = await exchange(clock, server, signed).catch((error: unknown) => {
      throw failure(errorText(error));
    });
    let reply: Reply;
    try {
      reply = readReply(message, key, mac);
    } catch {
      throw failure('its answer is not a DNS message');
    }
    const code = reply.tsigError || reply.rcode;
    if (code !== 0 && code !== expected) throw failure(FAILURES.get(code) ?? `it answered with error ${code}`);
    if (!reply.authentic) throw failure('its answer is not signed with the TSIG key');
    return { message, rcode: reply.rcode };
  }

  async function read(name: string, type: RecordType): Promise<string[]> {
    const { message } = await send(queryMessage(random.int(0x10000), name, type), NXDOMAIN);
    return valuesIn(message, name, type);
  }

  return {
    read,
    async wildcardFor(name) {
      // An answer does not show whether it came from a wildcard. But this name gets one only if `name` does not exist:
      // otherwise its closest encloser is `name` without a wildcard, or that wildcard itself (RFC 4592, section 3.3.1).
      const probe = `x.*.${name}`;
      if (name === zone || probe.length > MAX_NAME_LENGTH) return [];
      const answers: Answer[] = [];
      for (const type of ANSWER_TYPES) {
        answers.push(...(await read(probe, type)).map((value) => ({ type, value })));
        if (type === 'CNAME' && answers.length > 0) break;
      }
      return answers;
    },
    async apply(changes) {
      const { rcode } = await send(updateMessage(random.int(0x10000), zone, ttlSeconds, changes), YXRRSET);
      if (rcode === YXRRSET) throw aliasError([...new Set(changes.map(({ name }) => name))]);
    },
  };
}
