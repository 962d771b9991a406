import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { Joins } from '../../../../src/cluster/joining/joins.js';
import { JoinForwarder } from '../../../../src/cluster/joining/join-forwarder.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { newPeerKey, peerIdOf } from '../../../../src/p2p/libp2p/identity.js';
import { Membership } from '../../../../src/p2p/membership.js';
import { MeshDirectory } from '../../../../src/p2p/mesh-directory.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';
import { foundCluster } from '../../../../src/security/ca/founding.js';
import { join, joinAsWitness } from '../../../../src/security/ca/join-client.js';
import { exchange } from '../../../../src/security/ca/join-https.js';
import { handleJoin } from '../../../../src/security/ca/join-server.js';
import { createToken, type TokenRecord } from '../../../../src/security/ca/token.js';
import { libp2pPeer, until } from '../../../contract/transport/libp2p-peers.js';

const base = { clock: systemClock, random: systemRandom, log: silentLogger };
const HOST = '127.0.0.1';
const joiner = { nodeName: 'new', peerId: 'peer-new', addresses: [HOST], formats: { oldest: 1, newest: 1 } };

describe('joining a peer that cannot be reached', function () {
  this.timeout(60_000);
  const stops: (() => unknown)[] = [];
  afterEach(async () => {
    for (const stop of stops.splice(0).toReversed()) await stop();
  });

  async function startMesh(name: string, isOwn: boolean) {
    const transport = await libp2pPeer(name);
    const membership = new Membership(base, transport, { timeoutMs: 60_000 });
    const peerMesh = new MeshDirectory({ transport, membership, isRemoved: () => false, isOwn: () => isOwn });
    const ended = new AbortController();
    for (const service of [membership, peerMesh, transport]) {
      await service.start();
      stops.push(() => service.stop());
    }
    stops.push(() => ended.abort());
    return { transport, membership, peerMesh, stopped: ended.signal };
  }

  /** A peer behind a NAT, without an API port. */
  async function startHome() {
    const mesh = await startMesh('home', false);
    const ranges = { clusterCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12', serviceIp: '10.96.0.1' };
    const keys = { nodeName: 'home', peerId: mesh.peerMesh.selfId, peerKey: new Uint8Array(1) };
    const identity = await foundCluster(base, keys, { ...ranges, addresses: [HOST] });
    const ca = await ClusterCa.load(base, identity.caCertPem, identity.caKeyPem);
    const records = new Map<string, TokenRecord>();
    const tokens = {
      get: (id: string) => Promise.resolve(records.get(id)),
      put: (record: TokenRecord) => Promise.resolve(void records.set(record.id, record)),
    };
    const server = {
      ...base,
      ...ranges,
      ca,
      tokens,
      facts: identity,
      clusterSecret: identity.clusterSecret,
      handshakeKeys: () => ({ prologue: new Uint8Array(1), tag: 'tag' }),
      certificateLifeMs: 3_600_000,
      unfit: () => undefined,
      holdersOf: () => [],
      peers: () => joins.peers(),
    };
    const preferred: (string | undefined)[] = [];
    const joins: Joins = new Joins(
      {
        ...base,
        mesh,
        address: { current: HOST, all: [HOST], prefer: (ip) => Promise.resolve(void preferred.push(ip)) },
        tls: () => ({ key: identity.keyPem, cert: identity.certPem, ca: identity.caCertPem }),
        handle: (body, witness) => handleJoin(server, body, witness),
        isAlone: () => true,
      },
      { apiPort: 6443, p2pPort: 7443, tlsNames: ['cluster.example'] },
    );
    joins.listen();
    const token = (addresses: string[], dials = false) =>
      createToken({ ...base, store: tokens }, { addresses, caHash: ca.hash, ttlMs: 60_000, dials });
    return { mesh, joins, token, preferred, clusterId: identity.clusterId };
  }

  async function listening(onConnection?: Parameters<typeof createServer>[1]) {
    const server = createServer({}, onConnection);
    await once(server.listen(0, HOST), 'listening');
    stops.push(() => server.close());
    return { server, port: (server.address() as AddressInfo).port };
  }

  it('works through a witness, past an address that never answers, and offers nothing but the join there', async () => {
    const home = await startHome();
    const witness = await startMesh('witness', true);
    const gateway = new JoinForwarder(base, witness.peerMesh, { host: HOST, port: 0 });
    await gateway.start();
    stops.push(() => gateway.stop());
    const joinPort = () => witness.peerMesh.peers().find(({ name }) => name === 'witness')?.attributes['joinPort'];
    assert.equal(joinPort(), undefined);
    home.mesh.transport.addAddresses(witness.transport.self);
    await until('the port of the witness', () => joinPort() !== undefined);
    const address = `${HOST}:${String(joinPort())}`;
    const silent = await listening((socket) => stops.push(() => socket.destroy()));
    const result = await join(systemClock, await home.token([`${HOST}:${silent.port}`, address]), joiner);
    assert.equal(result.clusterId, home.clusterId);
    assert.equal(result.peers[0]?.id, home.mesh.peerMesh.selfId);
    const tls = { ca: result.caCertPem };
    assert.equal((await exchange(systemClock, { address }, '/api/v1/secrets', undefined, tls)).status, 404);
  });

  it('works on connections that the peer opens, whoever else connects, and the peer then dials the new one', async () => {
    const home = await startHome();
    const { server, port } = await listening();
    await once(server.close(), 'close');
    const privateKey = await newPeerKey();
    const request = { ...joiner, peerId: peerIdOf(privateKey) };
    const joining = joinAsWitness(systemClock, await home.token(['unused:1'], true), request, { host: HOST, port });
    for (let connected = false; !connected;) {
      const stranger = connect(port, HOST);
      connected = await once(stranger, 'connect').then(Boolean, () => false);
      stranger
        .on('error', () => undefined)
        .resume()
        .end('not TLS\n');
    }
    home.joins.dial('id', home.joins.dialTarget(`${HOST}:${port}`), 60_000);
    assert.equal((await joining).clusterId, home.clusterId);
    const joined = await libp2pPeer('new', { privateKey, listen: { host: HOST, port } });
    await joined.start();
    stops.push(() => joined.stop());
    await until('the peer', () => joined.peers().length === 1);
  });

  it('names its other addresses in tokens, refuses a bad --dial, and is not moved by a refused join', async () => {
    const { joins, preferred } = await startHome();
    assert.deepEqual(joins.addresses(), [`${HOST}:6443`, 'cluster.example:6443']);
    assert.equal(joins.addresses('198.51.100.1')[0], '198.51.100.1:6443');
    assert.deepEqual(joins.dialTarget('cluster.example'), { host: 'cluster.example', port: 7443 });
    for (const bad of ['', 'a b', 'host:0', 'host:70000', 'https://host', '[::1]:1'])
      assert.throws(() => joins.dialTarget(bad), /dial must be/, bad);
    assert.equal((await joins.atApi(Buffer.from('{}'), false, '10.0.0.2')).status, 400);
    assert.deepEqual(preferred, []);
  });
});
