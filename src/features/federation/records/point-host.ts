/**
 * Points one host at this cluster. A TXT record beside the addresses holds the epoch in which they were written: a
 * former home that is cut off, or has just rebooted, still believes that it serves, and must not take the name back.
 */
import { ipFamilyOf, type IpAddress } from '../../../base/ip-address.js';
import { markerOf, type DnsZone, type RecordChange } from '../../../dns-providers/zone.js';

/** The most addresses of each family, so that an answer fits into a datagram. */
const MAX_ADDRESSES = 16;

export interface Home {
  /** The same in both clusters. Epochs start over with each protection. */
  readonly protection: string;
  readonly epoch: number;
  /**
   * When the Protection was created. This orders two protections: a former home may return after the namespace was
   * protected again.
   */
  readonly created: string;
}

function isLater(marker: string, own: Home): boolean {
  const fields = new URLSearchParams(marker.replaceAll(' ', '&'));
  return fields.get('protection') === own.protection
    ? Number(fields.get('epoch')) > own.epoch
    : Date.parse(fields.get('created') ?? '') > Date.parse(own.created);
}

export async function pointHost(
  zone: DnsZone,
  host: string,
  addresses: readonly IpAddress[],
  home: Home,
): Promise<'changed' | 'unchanged' | 'superseded'> {
  const ofFamily = (family: string) => addresses.filter((one) => ipFamilyOf(one) === family).slice(0, MAX_ADDRESSES);
  const marker = `protection=${home.protection} epoch=${home.epoch} created=${home.created}`;
  const changes: RecordChange[] = [
    { action: 'replace', name: markerOf(host), type: 'TXT', values: [marker] },
    { action: 'replace', name: host, type: 'A', values: ofFamily('IPv4') },
    { action: 'replace', name: host, type: 'AAAA', values: ofFamily('IPv6') },
  ];
  const present: string[][] = [];
  for (const { name, type } of changes) present.push(await zone.read(name, type));
  if (present[0]?.some((text) => isLater(text, home))) return 'superseded';
  if (changes.every(({ values }, i) => String(values.toSorted()) === String(present[i]?.toSorted())))
    return 'unchanged';
  await zone.apply(changes);
  return 'changed';
}
