import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { workerUser } from '../../../../src/api/workers/nodes.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';
import { ask } from '../../../../src/security/ca/join-client.js';
import { formatToken } from '../../../../src/security/ca/token.js';
import { WorkerCredentials } from '../../../../src/features/workers/machine/credentials.js';
import {
  issuerHashOf,
  newWorkerKey,
  publicKeyOf,
  type WorkerIdentity,
} from '../../../../src/features/workers/machine/identity.js';
import { PeerConnection } from '../../../../src/features/workers/machine/peer-connection.js';
import { waiter } from '../../../support/eventually.js';

const base = { clock: systemClock, random: seededRandom(1), log: silentLogger, metrics: noMetrics };
const USER = workerUser({ name: 'kubernetes', id: 'w1' });
const until = waiter(30_000);

describe("a worker's TLS", function () {
  this.timeout(60_000);
  let ca: ClusterCa;
  let identity: WorkerIdentity;
  const servers: Server[] = [];

  beforeEach(async () => {
    ca = await ClusterCa.create(base, 'c');
    const keyPem = newWorkerKey();
    const certificates = await ca.issueWorker(publicKeyOf(keyPem), USER, 3_600_000);
    identity = { keyPem, certificates, ca: ca.certPem, servers: [] } as unknown as WorkerIdentity;
  });
  afterEach(() => {
    for (const server of servers.splice(0)) server.close().closeAllConnections();
  });

  /** Answers the CA's path, and every other request with one beat. */
  async function serve(key: string, cert: string) {
    const feeds: ServerResponse[] = [];
    const server = createServer({ key, cert }, (request, response) => {
      if (request.method === 'GET') return void response.end(ca.certPem);
      feeds.push(response);
      response.write('{"type":"beat"}\n');
    });
    servers.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return { feeds, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  }
  async function peer() {
    const { keyPem, certPem } = await ca.issueServing({ nodeName: 'peer', addresses: [] });
    return serve(keyPem, certPem);
  }

  it("leaves a peer that falls silent for another, and takes no worker's certificate for a peer's", async () => {
    const [one, two] = [await peer(), await peer()];
    const worker = await serve(identity.keyPem, identity.certificates.serving);
    const link = new PeerConnection({
      ...base,
      tls: () => ({ key: identity.keyPem, cert: identity.certificates.client, ca: ca.certPem }),
      servers: () => [worker.address, one.address, two.address],
      hello: () => ({ digests: [] }),
      onMessage: () => undefined,
      onRemoved: () => undefined,
    });
    await link.start();
    try {
      for (const { address } of [one, two, one]) await until(`it uses ${address}`, () => link.server === address);
      assert.equal(worker.feeds.length, 0);
    } finally {
      await link.stop();
    }
  });

  it('cannot make a joining machine send it a token', async () => {
    const { address, feeds } = await serve(identity.keyPem, identity.certificates.serving);
    const token = formatToken({ addresses: [address], caHash: ca.hash, id: 'i', secret: 's', expiresMs: 2 ** 42 });
    await assert.rejects(ask(systemClock, token, '/skein/v1/join', {}, undefined), { code: 'unreachable' });
    assert.equal(feeds.length, 0);
  });

  it('keeps the addresses of other peers while its peer lacks some', async () => {
    const deps = { ...base, save: () => Promise.resolve(), connection: () => assert.fail('nothing is renewed') };
    const credentials = new WorkerCredentials(deps, { ...identity, servers: ['a:1', 'b:1'] });
    const tell = (server: string, lacksServers: boolean, expected: string) => {
      const trust = { issuer: ca.certPem, ca: ca.certPem };
      credentials.follow({ peer: 'peer', peers: [], servers: [server], lacksServers, ...trust });
      return until(`it knows ${expected}`, () => credentials.identity.servers.join() === expected);
    };
    await credentials.start();
    try {
      await tell('b:1', true, 'b:1,a:1');
      await tell('a:1', false, 'a:1');
    } finally {
      await credentials.stop();
    }
  });

  it('follows a new CA: it trusts both, renews with a new key, and drops the old one', async () => {
    const next = await ClusterCa.create(base, 'c');
    let saved = identity;
    const json = ({ body }: { body?: unknown }) => {
      const { publicKey } = JSON.parse(String(body)) as { publicKey: string };
      return next.issueWorker(Buffer.from(publicKey, 'base64'), USER, 3_600_000) as Promise<never>;
    };
    const save = (one: WorkerIdentity) => Promise.resolve(void (saved = one));
    const credentials = new WorkerCredentials({ ...base, save, connection: () => ({ json }) }, identity);
    const tell = (issuer: ClusterCa, ...trusted: ClusterCa[]) => {
      const bundle = trusted.map(({ certPem }) => certPem).join('\n');
      credentials.follow({ peer: 'peer', peers: [], servers: [], issuer: issuer.certPem, ca: bundle });
      return until('the bundle is in use', () => credentials.tls.ca === bundle);
    };
    await credentials.start();
    try {
      await tell(ca, ca, next);
      assert.equal(issuerHashOf(saved), ca.hash);
      await tell(next, next, ca);
      await until('it has renewed', () => issuerHashOf(saved) === next.hash);
      await tell(next, next);
      assert.notEqual(saved.keyPem, identity.keyPem);
      assert.equal(credentials.clientTls.cert, saved.certificates.client);
    } finally {
      await credentials.stop();
    }
  });
});
