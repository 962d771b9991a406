/** A DNS zone at a provider, as far as skein changes it. Names are lowercase and have no trailing dot. */

export type RecordType = 'A' | 'AAAA' | 'TXT';

export interface RecordChange {
  /** `replace` leaves exactly these values; `add` and `remove` keep the other values of the name. */
  readonly action: 'replace' | 'add' | 'remove';
  readonly name: string;
  readonly type: RecordType;
  /** Addresses, or text of at most 255 bytes without quotes or backslashes. */
  readonly values: readonly string[];
}

/** Every method has a deadline and rejects with a message that can be shown to the user. */
export interface DnsZone {
  /** The values that the provider holds. They may come from a wildcard record. */
  read(name: string, type: RecordType): Promise<string[]>;
  /** Applies all changes or none. Idempotent. Refuses a name that has a CNAME record. */
  apply(changes: readonly RecordChange[]): Promise<void>;
}

export class DnsProviderError extends Error {
  readonly code = 'ERR_DNS_PROVIDER';
}

export const aliasError = (names: readonly string[]) =>
  new DnsProviderError(`${names.join(' or ')} has a CNAME record, which skein does not replace or follow`);

export const REQUEST_TIMEOUT_MS = 10_000;
