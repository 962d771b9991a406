/** Changes a running HAProxy through its runtime API: servers, maps and certificates. */
import { createConnection } from 'node:net';
import type { Clock } from '../../base/clock.js';
import type { Section } from './backends.js';
import { listFile, type CertificateEntry } from './certificate-list.js';
import type { ProxyState } from './configuration.js';
import { conf, identifier, ip, joined, port, type Fragment } from './emitter.js';
import type { MapEntry } from './matching.js';

export class HaproxyError extends Error {
  readonly code = 'ERR_HAPROXY';
}

/** Sends one request and returns HAProxy's response. */
export type Send = (request: Fragment) => Promise<string>;

const TIMEOUT_MS = 5_000;
const MAX_RESPONSE_BYTES = 1024 * 1024;
/** HAProxy reads a request into one buffer of 16 KiB. */
const MAX_REQUEST_BYTES = 14_000;
/** In these maps the first matching entry wins, so they can only be replaced as a whole. */
const ORDERED_MAPS = new Set(['regex.map', 'wildcards.map']);
/** Keys that can be an argument of a command. Others, such as paths with `;`, only go into a payload. */
const PLAIN_KEY = /^[\w.:/*~+%@=,-]+$/;

export const socketSender =
  (clock: Clock, path: string): Send =>
  (request) =>
    new Promise((resolve, reject) => {
      const socket = createConnection(path);
      let response = '';
      const cancel = clock.timer(TIMEOUT_MS, () => socket.destroy(new HaproxyError('HAProxy did not respond in time')));
      socket.setEncoding('utf8');
      socket.on('data', (text: string) => {
        response += text;
        if (response.length > MAX_RESPONSE_BYTES) socket.destroy(new HaproxyError("HAProxy's response is too long"));
      });
      socket.on('error', reject);
      socket.on('close', () => {
        cancel();
        resolve(response);
      });
      socket.end(`${request.text}\n`);
    });

/** Sections that are no longer needed stay loaded until the next reload. */
export function needsReload(running: ProxyState, wanted: ProxyState): boolean {
  return (
    running.base !== wanted.base ||
    [...wanted.sections].some(([id, { shape }]) => running.sections.get(id)?.shape !== shape) ||
    missingFrom(running.certificates, wanted.certificates).some(
      ({ pem, line }) => Math.max(pem.text.length, line.text.length) > MAX_REQUEST_BYTES,
    )
  );
}

/**
 * Returns the new state. What a route needs is added before it and removed after it. Throws if HAProxy refuses a
 * command.
 */
export async function update(send: Send, running: ProxyState, wanted: ProxyState): Promise<ProxyState> {
  const servers = [...wanted.sections].flatMap(([id, section]) =>
    serverCommands(id, running.sections.get(id), section),
  );
  // Only `set server addr` prints a response on success.
  await runAll(send, servers, /^(?:IP changed|port changed|no need to change|nothing changed|$)/i);
  for (const entry of missingFrom(running.certificates, wanted.certificates)) await addCertificate(send, entry);
  const removals: Fragment[] = [];
  for (const [name, entries] of wanted.maps) {
    const change = mapChange(name, running.maps.get(name) ?? [], entries);
    if (change === 'replace') await replaceMap(send, identifier(name), entries);
    else await runAll(send, change.additions);
    if (change !== 'replace') removals.unshift(...change.removals);
  }
  await runAll(send, removals);
  for (const entry of missingFrom(wanted.certificates, running.certificates)) {
    await run(send, conf`del ssl crt-list ${listFile(entry.port)} ${entry.file}`, /deleted in crtlist/);
    await run(send, conf`del ssl cert ${entry.file}`, /deleted/);
  }
  const { base, maps, certificates } = wanted;
  return { base, maps, certificates, sections: new Map([...running.sections, ...wanted.sections]) };
}

function missingFrom(present: readonly CertificateEntry[], all: readonly CertificateEntry[]): CertificateEntry[] {
  const files = new Set(present.map(({ file }) => file.text));
  return all.filter(({ file }) => !files.has(file.text));
}

function serverCommands(id: string, running: Section | undefined, { slots }: Section): Fragment[] {
  return slots.flatMap(({ endpoint, weight }, i) => {
    const old = running?.slots[i];
    const set = (what: Fragment) => conf`set server ${identifier(id)}/s${i + 1} ${what}`;
    if (!endpoint) return old?.endpoint ? [set(conf`state maint`)] : [];
    const same = old?.endpoint?.ip === endpoint.ip && old.endpoint.port === endpoint.port;
    if (same) return old.weight === weight ? [] : [set(conf`weight ${weight}`)];
    return [conf`addr ${ip(endpoint.ip)} port ${port(endpoint.port)}`, conf`weight ${weight}`, conf`state ready`].map(
      set,
    );
  });
}

/** More single changes than this take longer than replacing the map. */
const MAX_MAP_COMMANDS = 1000;

function mapChange(name: string, before: readonly MapEntry[], after: readonly MapEntry[]) {
  const sameAt = ({ key, value }: MapEntry, i: number) =>
    before[i]?.key.text === key.text && before[i].value.text === value.text;
  if (before.length === after.length && after.every(sameAt)) return { additions: [], removals: [] };
  if (ORDERED_MAPS.has(name)) return 'replace';
  const [old, wanted] = [before, after].map(
    (entries) => new Map(entries.map(({ key, value }) => [key.text, value.text])),
  );
  const changed = after.filter(({ key, value }) => old?.get(key.text) !== value.text);
  const removed = before.filter(({ key }) => !wanted?.has(key.text));
  const all = [...changed, ...removed];
  if (all.length > MAX_MAP_COMMANDS || !all.every(({ key }) => PLAIN_KEY.test(key.text))) return 'replace';
  const file = identifier(name);
  return {
    additions: changed.map(
      ({ key, value }) => conf`${old?.has(key.text) ? conf`set` : conf`add`} map ${file} ${key} ${value}`,
    ),
    removals: removed.map(({ key }) => conf`del map ${file} ${key}`),
  };
}

/** Atomic: requests see the old entries until the commit. */
async function replaceMap(send: Send, file: Fragment, entries: readonly MapEntry[]): Promise<void> {
  const version = Number((await run(send, conf`prepare map ${file}`, /New version created: (\d+)/))[1]);
  for (const batch of batches(entries.map(({ key, value }) => conf`${key} ${value}`))) {
    await run(send, withPayload(conf`add map @${version} ${file}`, joined(batch, '\n')));
  }
  await run(send, conf`commit map @${version} ${file}`);
}

async function addCertificate(send: Send, { port: number, file, pem, line }: CertificateEntry): Promise<void> {
  await run(send, conf`new ssl cert ${file}`, /New empty certificate store/);
  await run(send, withPayload(conf`set ssl cert ${file}`, pem), /Transaction (?:created|updated)/);
  await run(send, conf`commit ssl cert ${file}`, /Success!/);
  await run(send, withPayload(conf`add ssl crt-list ${listFile(number)}`, line), /Success!/);
}

/** An empty line ends the payload. */
const withPayload = (command: Fragment, payload: Fragment) => joined([conf`${command} <<`, payload, conf``], '\n');

async function run(send: Send, request: Fragment, success = /^$/): Promise<RegExpExecArray> {
  const response = (await send(request)).trim();
  const match = success.exec(response);
  if (!match) throw new HaproxyError(`HAProxy refused a change: ${response.slice(0, 500)}`);
  return match;
}

/** `success` must match each line of the response. */
async function runAll(send: Send, commands: readonly Fragment[], success = /^$/): Promise<void> {
  for (const batch of batches(commands)) {
    const response = await send(joined(batch, ';'));
    const refusal = response.split('\n').find((line) => !success.test(line));
    if (refusal !== undefined) throw new HaproxyError(`HAProxy refused a change: ${refusal}`);
  }
}

function* batches(parts: readonly Fragment[]): Generator<Fragment[]> {
  let batch: Fragment[] = [];
  let bytes = 0;
  for (const part of parts) {
    const size = Buffer.byteLength(part.text) + 1;
    if (batch.length > 0 && bytes + size > MAX_REQUEST_BYTES) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(part);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
