/** One DNS request and its reply over TCP. */
import { connect } from 'node:net';
import { decode } from 'dns-packet';
import type { Clock } from '../base/clock.js';
import type { ServerAddress } from './settings.js';
import { withLength } from './wire.js';
import { REQUEST_TIMEOUT_MS, type RecordType } from './zone.js';

export function exchange(clock: Clock, { host, port }: ServerAddress, request: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const framed = withLength(request);
    const socket = connect({ host, port }, () => socket.write(framed));
    const cancel = clock.timer(REQUEST_TIMEOUT_MS, () =>
      socket.destroy(new Error(`no answer in ${REQUEST_TIMEOUT_MS / 1000} s`)),
    );
    let received = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      if (received.length < 2 || received.length < 2 + received.readUInt16BE()) return;
      resolve(received.subarray(2, 2 + received.readUInt16BE()));
      socket.destroy();
    });
    socket.on('error', reject);
    socket.on('close', () => {
      cancel();
      reject(new Error('the connection was closed without an answer'));
    });
  });
}

/** The values of a name's own records in a reply, without those that a CNAME leads to. */
export function valuesIn(reply: Buffer, name: string, type: RecordType): string[] {
  return (decode(reply).answers ?? []).flatMap((answer) => {
    if (answer.type !== type || answer.name.toLowerCase() !== name) return [];
    if (answer.type === 'TXT') return [[answer.data].flat().map(String).join('')];
    if (answer.type === 'CNAME') return [answer.data.toLowerCase()];
    return answer.type === 'A' || answer.type === 'AAAA' ? [answer.data] : [];
  });
}
