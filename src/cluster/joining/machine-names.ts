/** What this machine is called and where it listens: by its configuration, and as it is now. */
import { isIP } from 'node:net';
import type { MachineAddress } from '../../platform/host/machine-address.js';
import type { ServingRequest } from '../../security/ca/authority.js';

export interface AddressSettings {
  readonly address?: string | undefined;
  readonly listenAddress?: string | undefined;
  readonly tlsNames?: readonly string[] | undefined;
}

/** The names and addresses of this machine in its certificate. */
export type MachineNames = Required<Pick<ServingRequest, 'addresses' | 'dnsNames'>>;

/** What a certificate can hold; host names may be anything. */
const isDnsName = (name: string) => /^[a-z0-9_]([-a-z0-9_.]*[a-z0-9])?$/i.test(name) && name.length <= 253;

/**
 * Returns all names that this machine's certificate must hold. Its fully qualified names are built from its search
 * domains: a DNS query may be slow, and would not show what others call it.
 */
export function machineNames(
  { tlsNames = [] }: AddressSettings,
  address: Pick<MachineAddress, 'all'>,
  host: { readonly name: string; readonly searches: readonly string[] },
): MachineNames {
  const name = host.name.toLowerCase().replace(/\.$/, '');
  const own = [name, ...(name.includes('.') ? [] : ['local', ...host.searches].map((domain) => `${name}.${domain}`))];
  return {
    addresses: [...new Set([...address.all, ...tlsNames.filter((one) => isIP(one) > 0)])],
    dnsNames: [...new Set([...own.filter(isDnsName), ...tlsNames.filter((one) => isIP(one) === 0)])],
  };
}

/**
 * The configured address only where it is on this machine, and cannot change; a mapped one (NAT) is another machine's.
 */
export function listenHostOf(
  { listenAddress, address }: AddressSettings,
  machine: Pick<MachineAddress, 'has'>,
): string {
  if (listenAddress !== undefined) return listenAddress;
  return address !== undefined && machine.has(address) ? address : '0.0.0.0';
}
