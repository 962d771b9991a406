import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, createServer } from 'node:tls';
import type { AddressInfo } from 'node:net';
import { dependentsOf, renewedKubelets } from '../../../../src/features/rotation/dependents.js';
import { parseOrder } from '../../../../src/features/rotation/order.js';
import type { KubeObject, Stored } from '../../../../src/api/object.js';
import type { GroupResource } from '../../../../src/api/resource.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { followRenewals } from '../../../../src/platform/net/tls-renewals.js';
import type { Rotation } from '../../../../src/features/rotation/record.js';
import { WitnessSeal } from '../../../../src/cluster/witness/witness-seal.js';
import { meshKeysOf } from '../../../../src/p2p/libp2p/identity.js';
import { ADMIN, ClusterCa } from '../../../../src/security/ca/authority.js';
import { tokenStanding } from '../../../../src/security/ca/ca-hash.js';
import { foundCluster } from '../../../../src/security/ca/founding.js';
import {
  completeReplacement,
  loadIdentity,
  saveIdentity,
  type NodeIdentity,
} from '../../../../src/security/ca/identity-store.js';
import { Certificates } from '../../../../src/security/identity/certificates.js';
import { Keyring } from '../../../../src/security/identity/keyring.js';
import { PeerKeys } from '../../../../src/security/identity/peer-keys.js';

const deps = { clock: systemClock, random: systemRandom, log: silentLogger };
const request = () => ({ addresses: ['127.0.0.1'], serviceIp: '10.96.0.1' });

describe("a peer's keys in a rotation", function () {
  this.timeout(60_000);
  let dataDir: string;
  let old: NodeIdentity;
  let oldCa: ClusterCa;
  let keyring: Keyring;
  let keys: PeerKeys;

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-keys-'));
    const peer = { nodeName: 'alpha', peerId: 'peeralpha', peerKey: new Uint8Array(8) };
    old = await foundCluster(deps, peer, { clusterCidr: '10.244.0.0/16', serviceCidr: '10.96.0.0/12', ...request() });
    await saveIdentity(dataDir, old);
    oldCa = await ClusterCa.load(deps, old.caCertPem, old.caKeyPem);
    keyring = new Keyring(deps, old, oldCa);
    const nothing = () => Promise.resolve();
    keys = new PeerKeys({
      ...deps,
      keyring,
      dataDir,
      request,
      handshakeKeys: meshKeysOf,
      followed: nothing,
      replaceStoreKey: nothing,
    });
  });
  afterEach(() => rm(dataDir, { recursive: true, force: true }));

  async function rotate(id: string): Promise<void> {
    await keys.generate(id, []);
    await keys.switch();
    await keys.retire();
  }

  for (const file of ['ca.pem', 'ca-key.pem', 'membership.record', 'cluster.secret', 'node.pem', 'rotation.json']) {
    it(`are whole after a switch that was interrupted before ${file}`, async () => {
      await keys.generate('first', []);
      const obstacle = join(dataDir, 'pki', `${file}.new`);
      await mkdir(obstacle);
      await assert.rejects(keys.switch(), { code: 'EISDIR' });
      assert.equal(keyring.identity.caCertPem, old.caCertPem);
      await rm(obstacle, { recursive: true });
      assert.equal((await loadIdentity(dataDir))?.rotation?.stage, 'switched');
      await completeReplacement(dataDir);
      assert.equal((await readdir(join(dataDir, 'pki'))).includes('replacement.json'), false);
      const loaded = await loadIdentity(dataDir);
      assert.equal(loaded?.rotation?.stage, 'switched');
      assert.equal(loaded.caCertPem, keyring.newest.caCertPem);
      assert.deepEqual([...loaded.clusterSecret], [...keyring.newest.clusterSecret]);
      assert.deepEqual([...(loaded.rotation.other?.clusterSecret ?? [])], [...old.clusterSecret]);
    });
  }

  it('leave no old key in any file', async () => {
    await rotate('first');
    const names = await readdir(join(dataDir, 'pki'));
    const all = Buffer.concat(await Promise.all(names.map((name) => readFile(join(dataDir, 'pki', name)))));
    const secret = Buffer.from(old.clusterSecret);
    for (const part of [secret, secret.toString('base64'), old.caKeyPem.split('\n')[2] ?? ''])
      assert.equal(all.includes(part), false);
  });

  it('go to a witness without the CA key and the secret', async () => {
    await keys.generate('first', []);
    const grant = keys.grant({ id: 'peerw', name: 'w', witness: true }) as object;
    assert.deepEqual(Object.keys(grant).toSorted(), ['caCertPem', 'membership', 'prologue', 'tag']);
  });

  it('are not taken from a grant that is not sound', async () => {
    await keys.generate('first', []);
    const grant = keys.grant({ id: 'peerb', name: 'b' }) as object;
    const bad = [{ caKeyPem: old.caKeyPem }, { clusterSecret: 'c2hvcnQ=' }, { caChain: ['text'] }, { caCertPem: 7 }];
    for (const change of bad) await assert.rejects(keys.accept('second', [], { ...grant, ...change }));
    await assert.rejects(keys.accept('second', [], null));
    assert.equal(keys.held.rotation?.id, 'first');
  });

  it('open what was sealed for a witness with the old secret only until that is retired', async () => {
    const seal = new WitnessSeal(keyring.secrets);
    const stale = new WitnessSeal(old.clusterSecret);
    const message = Buffer.from('between peers');
    await keys.generate('first', []);
    await keys.switch();
    assert.deepEqual(seal.unwrapped(stale.wrapped(message)), message);
    assert.equal(stale.unwrapped(seal.wrapped(message)), undefined);
    await keys.retire();
    assert.equal(seal.unwrapped(stale.wrapped(message)), undefined);
  });

  it('tell a token from before a rotation from one for later keys and from that of another cluster', async () => {
    await rotate('first');
    const token = { caHash: keyring.ca.hash, clusterId: old.clusterId };
    assert.equal(tokenStanding(keyring.identity, token), 'current');
    assert.equal(tokenStanding(keyring.identity, { caHash: oldCa.hash }), 'outdated');
    assert.equal(tokenStanding(old, token), 'newer');
    assert.equal(tokenStanding(old, { ...token, clusterId: 'other' }), 'foreign');
  });

  it('serve clients that trust only an earlier CA, and close connections of the CA that is retired', async () => {
    const certificates = new Certificates(deps, keyring, { dataDir, apiUrl: () => '', request, lifeMs: 3_600_000 });
    const server = createServer({ ...certificates.tls, requestCert: true, rejectUnauthorized: false }, (socket) => {
      socket.on('error', () => undefined).on('data', () => socket.write(String(socket.authorized)));
    });
    followRenewals(server, certificates.tls.ca, certificates);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const sockets: ReturnType<typeof connect>[] = [];
    const ask = async (socket: ReturnType<typeof connect>) => {
      socket.write('?');
      return String((await once(socket, 'data'))[0]);
    };
    const open = async (ca: ClusterCa) => {
      const { certPem: cert, keyPem: key } = await ca.issueClient(ADMIN);
      const { port } = server.address() as AddressInfo;
      const socket = connect({ host: '127.0.0.1', port, cert, key, ca: old.caCertPem });
      sockets.push(socket);
      return socket;
    };
    try {
      await keys.generate('first', []);
      await keys.switch();
      const before = await open(oldCa);
      assert.equal(await ask(before), 'true');
      const after = await open(keyring.ca);
      assert.equal(await ask(after), 'true');
      const closed = new Promise((resolve) => before.on('error', () => undefined).once('close', resolve));
      await keys.retire();
      await closed;
      assert.equal(await ask(after), 'true');
      assert.equal(await ask(await open(oldCa)), 'false');
      await rotate('second');
      assert.equal(await ask(await open(keyring.ca)), 'true');
    } finally {
      for (const socket of sockets) socket.on('error', () => undefined).destroy();
      server.close();
    }
  });

  it('count an upstream kubelet as renewed by a client certificate of the new CA', async () => {
    await rotate('first');
    const issued = async (ca: ClusterCa, name: string) =>
      (await ca.issueClient({ commonName: `system:node:${name}`, organizations: ['system:nodes'] })).certPem;
    const csr = (pem: string) => ({
      metadata: {},
      spec: { signerName: 'kubernetes.io/kube-apiserver-client-kubelet' },
      status: { certificate: Buffer.from(pem).toString('base64') },
    });
    const labels = { 'skein.dev/kubelet': 'upstream' };
    const objects: Record<string, KubeObject[]> = {
      certificatesigningrequests: [await issued(keyring.ca, 'new'), await issued(oldCa, 'old'), 'text'].map(csr),
      nodes: [
        { metadata: { name: 'new', labels, annotations: { 'skein.dev/ca-hash': keyring.ca.hash } } },
        { metadata: { name: 'old', labels } },
        { metadata: { name: 'alpha' } },
      ],
    };
    const store = {
      get: () => undefined,
      list: <T extends KubeObject>({ resource }: GroupResource<T>) => (objects[resource] ?? []) as Stored<T>[],
    };
    const caPem = keyring.ca.certPem;
    assert.deepEqual(renewedKubelets(store, caPem), ['new']);
    const rotation = { phase: 'switch', to: keyring.ca.hash } as Rotation;
    assert.deepEqual(dependentsOf(rotation, { store, caPem, isOutgoing: () => false }).nodes, ['old']);
  });
});

describe('an order to rotate keys', () => {
  it('is refused when it is malformed', () => {
    const bodies = [
      '',
      'null',
      '[]',
      '{"peers":"a"}',
      '{"without":[1]}',
      '{"graceSeconds":-1}',
      '{"graceSeconds":1e99}',
    ];
    for (const body of bodies) assert.throws(() => parseOrder(Buffer.from(body)), { code: 400 }, body);
    assert.deepEqual(parseOrder(Buffer.from('{"graceSeconds":0}')), { graceSeconds: 0 });
  });
});
