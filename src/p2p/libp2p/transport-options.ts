/** The settings of the libp2p transport. */
import type { HostPort } from './address.js';
import type { AddressBook, Admission } from './admission.js';
import type { MeshSecret } from './identity.js';

export interface Libp2pTransportOptions {
  /** This peer's private key in libp2p's protobuf form. */
  readonly privateKey: Uint8Array;
  /** The node's name. */
  readonly name: string;
  /** Where to listen; port 0 takes a free one. */
  readonly listen: HostPort;
  /** The `host:port` pairs to advertise; by default, the listen addresses. */
  readonly announce?: readonly string[];
  /** At least 32 random bytes that all peers share, or the keys derived from them that a witness has. */
  readonly clusterSecret: MeshSecret;
  /** This peer is a witness: see `PeerInfo.witness`. */
  readonly witness?: boolean;
  readonly admission: Admission;
  readonly book?: AddressBook;
  /** Look for peers of this cluster on the local link all the time; off by default. */
  readonly mdns?: boolean;
  /** Bytes that may wait for one peer before `send` refuses; 64 MiB by default. */
  readonly sendBufferBytes?: number;
  /** The longest message, in bytes; 256 MiB by default. */
  readonly maxMessageBytes?: number;
  /** First and longest wait between dials of a peer in milliseconds; 100 and 2000 by default. */
  readonly redialMs?: { readonly base: number; readonly max: number };
  /** The timeout for the TCP connects of one attempt, which tries two addresses, in milliseconds; 2000 by default. */
  readonly dialTimeoutMs?: number;
  /** How long a connection may go without a hello, in milliseconds; 5000 by default. */
  readonly helloTimeoutMs?: number;
  /** Connections at most; 300 by default. */
  readonly maxConnections?: number;
}
