/**
 * Reads a pod's sockets from `/proc/PID/net`. Unlike a trial connection, that works for UDP and leaves nothing in the
 * server's log.
 */
import { createReadStream } from 'node:fs';
import { text } from 'node:stream/consumers';
import { ifMissing } from '../../base/expected-errors.js';
import { formatIp6 } from '../../base/ipv6.js';
import { PROBE_SOURCE } from './rules.js';

export interface Sockets {
  /** The ports that clients can reach, such as `80/TCP`. */
  readonly listening: ReadonlySet<string>;
  /** Whether a client outside the pod has a TCP connection to one of them. */
  readonly hasClients: boolean;
  /** The addresses of some of those clients. */
  readonly clients?: readonly string[];
}

/** About 1,500 sockets of each table are read, listeners first. A pod with more counts as busy. */
const MAX_TABLE_BYTES = 256 * 1024;
const LISTENING = { TCP: '0A', UDP: '07' } as const;
/** Established, in its handshake, or half closed by a client that may wait for its answer. */
const CONNECTED = new Set(['01', '03', '08']);

/** The kernel prints addresses as little-endian words in hexadecimal. */
const PROBES = Buffer.from(PROBE_SOURCE.split('.').map(Number).toReversed()).toString('hex').toUpperCase();
const unmapped = (address: string) => address.replace(/^0{16}FFFF0000/, '');
const isLoopback = (address: string) => /^(?:.{6}7F|0{25}10{6})$/.test(address);
const MAX_CLIENTS = 3;

function addressText(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  return bytes.length === 4 ? bytes.join('.') : formatIp6(BigInt(`0x${bytes.toString('hex')}`));
}

export type SocketTables = readonly (readonly [protocol: 'TCP' | 'UDP', text: string])[];

export function readSocketTables(pid: number): Promise<SocketTables> {
  const read = async (protocol: 'TCP' | 'UDP', file: string) => {
    const stream = createReadStream(`/proc/${pid}/net/${file}`, { end: MAX_TABLE_BYTES - 1 });
    return [protocol, await text(stream).catch(ifMissing(''))] as const;
  };
  return Promise.all([read('TCP', 'tcp'), read('TCP', 'tcp6'), read('UDP', 'udp'), read('UDP', 'udp6')]);
}

export function socketsIn(tables: SocketTables): Sockets {
  const listening = new Set<string>();
  const connections: { readonly port: string; readonly remote: string }[] = [];
  for (const [protocol, table] of tables) {
    for (const line of table.split('\n').slice(1)) {
      const [, from = '', number = '', to = '', , state = ''] = line.trim().split(/[ :]+/, 6);
      const local = unmapped(from);
      const remote = unmapped(to);
      const port = `${Number.parseInt(number, 16)}/${protocol}`;
      if (isLoopback(local)) continue;
      if (state === LISTENING[protocol]) listening.add(port);
      else if (protocol === 'TCP' && CONNECTED.has(state) && remote !== local && remote !== PROBES)
        connections.push({ port, remote });
    }
  }
  const isCut = tables.some(([, table]) => table.length >= MAX_TABLE_BYTES);
  const remotes = new Set(connections.filter(({ port }) => listening.has(port)).map(({ remote }) => remote));
  // The last line of a table that was cut may be incomplete.
  const clients = [...remotes].filter(({ length }) => length === 8 || length === 32).slice(0, MAX_CLIENTS);
  return { listening, hasClients: isCut || remotes.size > 0, clients: clients.map(addressText) };
}

/** Who has lately sent something to that address, by the lines of the connection tracking table. */
export function sourcesIn(flows: readonly string[], address: string): string[] {
  const sources = flows.flatMap((flow) => {
    // The second source is that of the replies.
    const [client, server] = Array.from(flow.matchAll(/\bsrc=(\S+)/g), ([, one]) => one);
    return server === address && client !== undefined && client !== address && client !== PROBE_SOURCE ? client : [];
  });
  return [...new Set(sources)].slice(0, MAX_CLIENTS);
}
