/** A DNS zone at a provider, as far as skein changes it. Names are lowercase and have no trailing dot. */

/** The records by which a name leads to an address. */
export const ANSWER_TYPES = ['CNAME', 'A', 'AAAA'] as const;

export type RecordType = (typeof ANSWER_TYPES)[number] | 'TXT';

export interface Answer {
  readonly type: (typeof ANSWER_TYPES)[number];
  readonly value: string;
}

export interface RecordChange {
  /** `replace` leaves exactly these values; `add` and `remove` keep the other values of the name. */
  readonly action: 'replace' | 'add' | 'remove';
  readonly name: string;
  readonly type: RecordType;
  /** Addresses, a name, or text of at most 255 bytes without quotes or backslashes. */
  readonly values: readonly string[];
}

/** Every method has a deadline and rejects with a message that can be shown to the user. */
export interface DnsZone {
  /** The values that the provider holds. They may come from a wildcard record. */
  read(name: string, type: RecordType): Promise<string[]>;
  /**
   * What a wildcard answers for a name that does not exist, and would stop answering once a record is added below that
   * name. Empty at Cloudflare, whose standard name servers keep applying the wildcard.
   */
  wildcardFor(name: string): Promise<Answer[]>;
  /**
   * Applies all changes or none. Idempotent. Refuses a name that has a CNAME record, unless it is that record that
   * changes.
   */
  apply(changes: readonly RecordChange[]): Promise<void>;
}

export class DnsProviderError extends Error {
  readonly code = 'ERR_DNS_PROVIDER';
}

export const aliasError = (names: readonly string[]) =>
  new DnsProviderError(`${names.join(' or ')} has a CNAME record, which skein does not replace or follow`);

/** The name of the TXT record that identifies the cluster that wrote a host's addresses. */
export const markerOf = (host: string) =>
  host.startsWith('*.') ? `_skein-wildcard${host.slice(1)}` : `_skein.${host}`;

export const REQUEST_TIMEOUT_MS = 10_000;
