/** The three calls of Cloudflare's API that skein makes, on loopback, with the API's rules for batches, names and rate limits. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { domainToUnicode } from 'node:url';
import { makeCertificate } from '../ingress/harness.js';

export interface CloudflareRecord {
  id?: string;
  name: string;
  type: string;
  content: string;
  ttl?: number;
  proxied?: boolean;
}

export async function startCloudflareApi(directory: string, zone: string, initial: CloudflareRecord[]) {
  const { crt, key } = await makeCertificate(directory, 'localhost', ['-addext', 'subjectAltName=IP:127.0.0.1']);
  let ids = 0;
  const withId = (record: CloudflareRecord) => ({ ...record, id: `r${++ids}` });
  let records = initial.map(withId);
  const calls = { made: 0, allowed: Infinity };
  const shown = (record: CloudflareRecord) => ({ ...record, name: domainToUnicode(record.name) });

  function batch({ deletes, posts }: { deletes: { id: string }[]; posts: CloudflareRecord[] }) {
    const next = [...records.filter(({ id }) => !deletes.some((one) => one.id === id)), ...posts.map(withId)];
    if (next.length !== records.length - deletes.length + posts.length) throw new Error('Record does not exist.');
    if (new Set(next.map(({ name, type, content }) => `${name} ${type} ${content}`)).size < next.length)
      throw new Error('An identical record already exists.');
    if (posts.some(({ ttl = 1 }) => ttl !== 1 && ttl < 60)) throw new Error('Invalid TTL.');
    records = next;
    return {};
  }

  const server = createServer({ cert: crt, key }, (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'https://api');
    if (++calls.made > calls.allowed) return void response.writeHead(429, { 'retry-after': '120' }).end();
    const answer = async () => {
      if (request.headers.authorization !== 'Bearer token') throw new Error('Authentication error');
      const call = `${request.method} ${pathname}`;
      if (call === 'GET /v4/zones')
        return searchParams.get('name') === zone ? [{ id: 'z1', name: domainToUnicode(zone) }] : [];
      if (call === 'GET /v4/zones/z1/dns_records')
        return records
          .filter(({ name }) => name === (searchParams.get('name.exact') ?? name))
          .slice(0, Number(searchParams.get('per_page')))
          .map(shown);
      if (call === 'POST /v4/zones/z1/dns_records/batch')
        return batch((await json(request)) as Parameters<typeof batch>[0]);
      throw new Error('No route for that URI');
    };
    answer().then(
      (result) => response.end(JSON.stringify({ success: true, errors: [], result })),
      ({ message }: Error) => response.writeHead(400).end(JSON.stringify({ success: false, errors: [{ message }] })),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/v4`;
  return {
    secretData: { provider: 'cloudflare', zone, url, ca: crt, apiToken: 'token', namespaces: '*' },
    records: (name: string) => records.filter((record) => record.name === name),
    calls,
    stop: () => void server.close(),
  };
}
