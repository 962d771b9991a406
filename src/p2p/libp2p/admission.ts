/**
 * Which peers are admitted: decided by the composition root, and enforced by the transport right after a connection
 * opens.
 */
import type { PeerInfo } from '../transport.js';
import type { SaidInstance } from './instances.js';

export type AdmissionResult =
  | { readonly ok: true; readonly peer: PeerInfo }
  /** `name`: the node's, when the peer proved it. */
  | { readonly ok: false; readonly reason: string; readonly name?: string };

export interface Admission {
  /** Returns this peer's hello: its signed membership record and its addresses. At most 64 KiB. */
  hello(self: PeerInfo): Uint8Array;
  /**
   * Judges a hello. `peerId` has been proved by the connection's handshake; the returned peer must have that id.
   * Synchronous, so that nothing the peer sends afterwards can overtake its admission.
   */
  admit(peerId: string, hello: Uint8Array): AdmissionResult;
  /** Returns which boot of its machine a hello comes from; undefined if the hello omits it. */
  instanceIn?(hello: Uint8Array): SaidInstance | undefined;
  /**
   * Returns why that peer is denied (it was revoked), even if it was allowed before; undefined when it is allowed. Its
   * connection is refused with that reason before this side sends its hello.
   */
  denied?(peer: Pick<PeerInfo, 'id' | 'formats'>): string | undefined;
}

/** Where known peers are kept between runs. */
export interface AddressBook {
  load(): Promise<readonly AddressBookEntry[]>;
  /** Replaces everything. Called once at a time: at the start, at the stop, and at most once a second between them. */
  save(entries: readonly AddressBookEntry[]): Promise<void>;
}

export interface AddressBookEntry {
  readonly id?: string;
  readonly addresses: readonly string[];
}

/** An address book that forgets with the process. */
export const noAddressBook: AddressBook = {
  load: () => Promise.resolve([]),
  save: () => Promise.resolve(),
};
