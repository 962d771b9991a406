/**
 * Reads a pod's sockets from `/proc/PID/net`. Unlike a trial connection, that works for UDP and leaves nothing in the
 * server's log.
 */
import { createReadStream } from 'node:fs';
import { text } from 'node:stream/consumers';
import { ifMissing } from '../../base/expected-errors.js';
import { PROBE_SOURCE } from './rules.js';

export interface Sockets {
  /** The ports that clients can reach, such as `80/TCP`. */
  readonly listening: ReadonlySet<string>;
  /** Whether a client outside the pod has a TCP connection to one of them. */
  readonly hasClients: boolean;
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
  const connected = new Set<string>();
  for (const [protocol, table] of tables) {
    for (const line of table.split('\n').slice(1)) {
      const [, from = '', number = '', to = '', , state = ''] = line.trim().split(/[ :]+/, 6);
      const [local, remote, port] = [unmapped(from), unmapped(to), `${Number.parseInt(number, 16)}/${protocol}`];
      if (isLoopback(local)) continue;
      if (state === LISTENING[protocol]) listening.add(port);
      else if (protocol === 'TCP' && CONNECTED.has(state) && remote !== local && remote !== PROBES) connected.add(port);
    }
  }
  const isCut = tables.some(([, table]) => table.length >= MAX_TABLE_BYTES);
  return { listening, hasClients: isCut || [...connected].some((port) => listening.has(port)) };
}
