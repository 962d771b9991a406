/**
 * What the packet filter of one node must hold so that its pods are protected as NetworkPolicies say: decided by
 * compile.ts, written by nftables.ts. The names of sets and chains tell their content apart: equal content has the same
 * name on every node and after every start, so a chain never changes. What changes is which pod's address leads to
 * which chain, and which addresses are in a set.
 */
import type { IpAddress } from '../../base/ip-address.js';
import type { Nftables } from '../../platform/host/network-languages.js';
import type { Protocol } from './pod-directory.js';

export type Family = 4 | 6;
export type Direction = 'ingress' | 'egress';

/** Both ends included. */
export type PortRange = readonly [from: number, to: number];

/**
 * What is at the other end: anything, the addresses of a set, or ranges of them (`10.0.0.0-10.0.3.255`) in order and
 * apart.
 */
export type Peer = { readonly set: string } | { readonly ranges: readonly Nftables[] } | { readonly anywhere: true };

/** One rule that allows a packet. */
export type AllowRule =
  | { readonly peer: Peer; readonly protocol?: Protocol; readonly ports?: readonly PortRange[] }
  /** Matches a set of address and port pairs: with named ports, every pod has its own number. */
  | { readonly endpoints: string; readonly protocol: Protocol };

export interface Chain {
  readonly family: Family;
  readonly direction: Direction;
  /** Nothing else is let through. */
  readonly allowances: readonly AllowRule[];
}

export interface AddressSet {
  readonly family: Family;
  /** Whether its elements are addresses with a port: `10.244.1.2 . 80`. */
  readonly withPorts: boolean;
  readonly elements: ReadonlySet<Nftables>;
}

export interface PolicyTable {
  readonly sets: ReadonlyMap<string, AddressSet>;
  readonly chains: ReadonlyMap<string, Chain>;
  /** The chain of each isolated pod's address. An address without one is open. */
  readonly ingress: ReadonlyMap<IpAddress, string>;
  readonly egress: ReadonlyMap<IpAddress, string>;
}

export const EMPTY_TABLE: PolicyTable = { sets: new Map(), chains: new Map(), ingress: new Map(), egress: new Map() };

export const familyOf = (address: string): Family => (address.includes(':') ? 6 : 4);
