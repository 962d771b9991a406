/** `skein rotate` on agent processes: three peers, a witness and a worker, of which one peer is removed first. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { request, type RequestOptions } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'yaml';
import { bootstrapSecret } from '../../src/api/bootstrap-token.js';
import { systemClock } from '../../src/base/clock.js';
import { silentLogger } from '../../src/base/log.js';
import { systemRandom } from '../../src/base/random.js';
import { certificatesIn } from '../../src/platform/net/tls-renewals.js';
import { tcpMultiaddr } from '../../src/p2p/libp2p/address.js';
import { newPeerKey, peerIdOf } from '../../src/p2p/libp2p/identity.js';
import { createNode } from '../../src/p2p/libp2p/node.js';
import { Libp2pTransport } from '../../src/p2p/libp2p/transport.js';
import type { PeerId } from '../../src/p2p/transport.js';
import { Sessions } from '../../src/security/authn/sessions.js';
import { ADMIN, ClusterCa } from '../../src/security/ca/authority.js';
import { FrontProxy } from '../../src/security/ca/front-proxy.js';
import { membershipHello } from '../../src/security/ca/hello.js';
import { loadIdentity, type NodeIdentity } from '../../src/security/ca/identity-store.js';
import { issueMembership } from '../../src/security/ca/join-server.js';
import { isSignedBy } from '../../src/security/ca/pem.js';
import { parseToken } from '../../src/security/ca/token.js';
import { FORMATS } from '../../src/api/formats.js';
import { skein } from '../unit/cli/terminal.js';
import type { Json } from './harness/api.js';
import { ADDRESS, localAgents, type LocalAgent } from './harness/local-agent.js';
import { MAIN } from './harness/program.js';
import { dump } from './harness/report.js';
import { eachGoesOn } from './harness/steps.js';
import { waiter } from '../support/eventually.js';

const WAIT_MS = 120_000;
/** Between the requests of one writer. */
const PACE_MS = 20;
const DEFAULT = '/api/v1/namespaces/default';
const deps = { clock: systemClock, random: systemRandom, log: silentLogger };

type Five = [LocalAgent, LocalAgent, LocalAgent, LocalAgent, LocalAgent];
type Credential = Pick<RequestOptions, 'cert' | 'key' | 'rejectUnauthorized'> & {
  readonly headers?: Readonly<Record<string, string>>;
};
const bearer = (token: string): Credential => ({ headers: { authorization: `Bearer ${token}` } });
const decoded = (base64: string) => Buffer.from(base64, 'base64').toString();
const identityOf = async ({ dataDir }: LocalAgent) => (await loadIdentity(dataDir)) as NodeIdentity;

async function adminOf({ kubeconfig }: LocalAgent): Promise<Credential> {
  const { user } = parse(await readFile(kubeconfig, 'utf8')).users[0];
  return { cert: decoded(user['client-certificate-data']), key: decoded(user['client-key-data']) };
}

describe('a key rotation', function () {
  this.timeout(480_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let [one, two, removed, witness, worker] = agents as Five;
  let firstToken: string;
  /** From the disk of the removed machine. */
  let old: NodeIdentity;
  const podTokenFiles = new Map<LocalAgent, string>();

  /** On a new connection, as a client that has only ever read the first CA. */
  const send = (port: number, as: Credential, method: string, path: string, body?: object) =>
    new Promise<{ status: number; text: string }>((resolve, reject) => {
      const headers = { 'content-type': 'application/json', ...as.headers };
      const options = { ...as, headers, host: ADDRESS, port, method, path, ca: old.caCertPem, agent: false };
      const sent = request(options, (response) => {
        let text = '';
        response.on('error', reject).on('data', (part) => (text += String(part)));
        response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
      });
      sent.on('error', reject).end(body && JSON.stringify(body));
    });
  async function call(method: string, path: string, body?: object, at = one): Promise<Json> {
    const { status, text } = await send(at.ports[0], await adminOf(at), method, path, body);
    assert.ok(status < 300, `${method} ${path}: ${status} ${text}`);
    return JSON.parse(text);
  }
  const run = (...words: string[]) => skein([...words, '--data-dir', one.dataDir]);
  async function ok(...words: string[]): Promise<string> {
    const { code, out, err } = await run(...words);
    assert.equal(code, 0, err);
    return out.trim();
  }
  const until = waiter(WAIT_MS, { mostPollMs: 500 });
  const together = (count: number, at = one) =>
    until(`${count} peers`, async () => {
      const { view, registered } = await call('GET', '/skein/v1/status', undefined, at);
      return view.voters.length === count && registered.length === count;
    });
  // A read can meet the moment in which the volume's directory is swapped.
  const podToken = (on = two) => until('a token file', () => readFile(podTokenFiles.get(on) ?? '', 'utf8'));
  const secretToken = async () => decoded((await call('GET', `${DEFAULT}/secrets/robot`)).data.token);

  /** Connects to the mesh under a new peer id, with a membership record of that CA. Returns the refusal, or `admitted`. */
  async function asNewPeer(clusterSecret: Uint8Array, { caKeyPem, clusterId }: NodeIdentity): Promise<string> {
    const privateKey = await newPeerKey();
    const peer = { nodeName: 'stranger', peerId: peerIdOf(privateKey) };
    const membership = issueMembership({ keyPem: caKeyPem }, clusterId, peer);
    const transport = new Libp2pTransport(deps, {
      privateKey,
      name: peer.nodeName,
      listen: { host: ADDRESS, port: 0 },
      clusterSecret,
      admission: {
        hello: () => membershipHello({ membership }, [], { formats: FORMATS, level: 1 }),
        admit: (id) => ({ ok: true, peer: { id: id as PeerId, name: one.name, addresses: [] } }),
      },
    });
    await transport.start();
    try {
      transport.addAddresses({ addresses: [`${ADDRESS}:${one.ports[1]}`] });
      return await until('a verdict', async () => {
        const line = (await one.log).split('\n').find((text) => text.includes(peer.peerId));
        return line?.includes('refused a peer') ? line : line && 'admitted';
      });
    } finally {
      await transport.stop();
    }
  }

  async function completesHandshake(clusterSecret: Uint8Array): Promise<boolean> {
    const listen = { host: ADDRESS, port: 0 };
    const node = await createNode({
      privateKey: await newPeerKey(),
      clusterSecret,
      listen,
      maxConnections: 1,
      denied: () => false,
    });
    await node.start();
    try {
      return await node.dial(tcpMultiaddr({ host: ADDRESS, port: one.ports[1] })).then(Boolean, () => false);
    } finally {
      await node.stop();
    }
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-rotation-'));
    agents = await localAgents(5, folder);
    [one, two, removed, witness, worker] = agents as Five;
    await one.start(MAIN);
    await one.ready(1);
    firstToken = await until('a token', () => ok('token', 'create'));
    await two.start(MAIN, '--join', firstToken);
    await removed.start(MAIN, '--join', firstToken);
    await witness.start(MAIN, '--join', firstToken, '--witness');
    await worker.start(MAIN, '--join', await ok('token', 'create', '--worker'));
    await removed.ready(4);
    old = await identityOf(removed);
    await together(4);
    await until('the account', () => call('GET', `${DEFAULT}/serviceaccounts/default`));
    await call('POST', '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
      metadata: { name: 'robot' },
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
      subjects: [{ kind: 'ServiceAccount', namespace: 'default', name: 'default' }],
    });
    await call('POST', `${DEFAULT}/secrets`, {
      metadata: { name: 'robot', annotations: { 'kubernetes.io/service-account.name': 'default' } },
      type: 'kubernetes.io/service-account-token',
    });
    await call('POST', `${DEFAULT}/secrets`, { metadata: { name: 'database' }, stringData: { password: 'kept' } });
    await call(
      'POST',
      '/api/v1/namespaces/kube-system/secrets',
      bootstrapSecret('abcdef', '0123456789abcdef', Date.now() + 3_600_000),
    );
    await until('the worker', async () => (await call('GET', '/skein/v1/status')).workers[0].ready);
    for (const on of [two, worker]) {
      const spec = { nodeName: on.name, containers: [{ name: 'app', image: 'app' }] };
      const { metadata } = await call('POST', `${DEFAULT}/pods`, { metadata: { name: on.name }, spec });
      await until('the pod', async () => (await call('GET', `${DEFAULT}/pods/${on.name}`)).status.phase === 'Running');
      const files = await readdir(join(on.dataDir, 'pods', metadata.uid), { recursive: true });
      const file = files.find((name) => name.endsWith('/token') && !name.includes('/..')) ?? assert.fail(files.join());
      podTokenFiles.set(on, join(on.dataDir, 'pods', metadata.uid, file));
    }
  });
  eachGoesOn();
  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('fails no request, and leaves nothing valid that a removed machine had', async () => {
    const oldCa = await ClusterCa.load(deps, old.caCertPem, old.caKeyPem);
    const certificate = ({ certPem, keyPem }: { certPem: string; keyPem: string }) => ({ cert: certPem, key: keyPem });
    const sessions = new Sessions({ ...deps, clusterSecret: old.clusterSecret, isRevoked: () => false });
    const [oldPodToken, oldWorkerToken] = [await podToken(), await podToken(worker)];
    const credentials: Record<string, Credential> = {
      'admin.kubeconfig': await adminOf(removed),
      'a new certificate of the CA': certificate(await oldCa.issueClient(ADMIN)),
      "a new peer's certificate": certificate(await oldCa.issueServing({ nodeName: 'other', addresses: [] })),
      'a session': bearer((await sessions.issue(ADMIN)).token),
      "a pod's token": bearer(oldPodToken),
      "a Secret's token": bearer(await until('the token', secretToken)),
      'a bootstrap token': bearer('abcdef.0123456789abcdef'),
    };
    /** Of those that some API server, registry, backup endpoint or kubelet accepts. */
    async function valid(): Promise<string[]> {
      const names: string[] = [];
      for (const [name, as] of Object.entries(credentials)) {
        const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' };
        const answers = await Promise.all(
          [one, two].flatMap(({ ports: [api, , kubelet] }) => [
            send(api, as, 'POST', '/apis/authentication.k8s.io/v1/selfsubjectreviews', review).then(
              ({ status }) => status === 201,
            ),
            send(api, as, 'GET', '/v2/').then(({ status }) => status === 200),
            send(api, as, 'POST', '/skein/v1/backup/keys').then(({ status }) => status !== 401 && status !== 403),
            send(kubelet, as, 'GET', '/pods').then(({ status }) => status !== 401),
          ]),
        );
        if (answers.includes(true)) names.push(name);
      }
      return names;
    }
    /** Its certificate is one of the CA that signs, without a chain. */
    const atWorker = async (as: Credential) =>
      (await send(worker.ports[2], { ...as, rejectUnauthorized: false }, 'GET', '/pods')).status;
    const frontProxy = await new FrontProxy(deps, old.clusterSecret).credentials();
    async function trustsFrontProxy(): Promise<boolean> {
      const { data } = await call(
        'GET',
        '/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication',
      );
      return certificatesIn(data['requestheader-client-ca-file']).some((ca) => isSignedBy(frontProxy.certPem, ca));
    }
    async function joinStatus(): Promise<number> {
      const { id: tokenId, secret: tokenSecret } = parseToken(firstToken, 0);
      const joiner = { nodeName: 'other', peerId: 'other', addresses: [], formats: [FORMATS.oldest, FORMATS.newest] };
      return (await send(one.ports[0], {}, 'POST', '/skein/v1/witness', { ...joiner, tokenId, tokenSecret })).status;
    }

    assert.match((await run('peer', 'remove', removed.name)).err, /run `skein rotate` now/);
    await removed.kill();
    await together(3);
    assert.match(
      await ok('rotate', '--status'),
      /never been rotated\nremoved, and may hold the present keys: peer-3; run `skein rotate`/,
    );
    assert.deepEqual(await valid(), Object.keys(credentials));
    assert.equal(await trustsFrontProxy(), true);
    assert.equal(await atWorker(await adminOf(removed)), 200);
    assert.equal(await joinStatus(), 200);
    await assert.rejects(one.skein(MAIN, 'rotate'), /Confirm with --yes/);
    const storeKey = await readFile(join(two.dataDir, 'store.key'));
    const { metadata: database } = await call('GET', `${DEFAULT}/secrets/database`);

    // As programs do: each reads its credential again, and none reads the CA again.
    const writers = [
      () => adminOf(one),
      async () => bearer(await podToken()),
      async () => bearer(await podToken(worker)),
      async () => bearer(await secretToken()),
    ];
    const load = { isOver: false, count: 0, failures: [] as string[] };
    const writing = writers.map(async (credential, writer) => {
      while (!load.isOver) {
        const name = `load-${writer}-${load.count++}`;
        const port = (load.count % 2 === 0 ? one : two).ports[0];
        const { status, text } = await credential()
          .then((as) => send(port, as, 'POST', `${DEFAULT}/secrets`, { metadata: { name } }))
          .catch((error: Error) => ({ status: 0, text: error.message }));
        if (status !== 201) load.failures.push(`${name}: ${status} ${text}`);
        await sleep(PACE_MS);
      }
    });
    try {
      await ok('rotate', '--yes', '--grace', '1h', '--no-wait');
      await until('the grace period', async () => (await ok('rotate', '--status')).includes('end of the grace period'));
      await until("the pod's new token", async () => (await podToken()) !== oldPodToken);
      await until("the new token of the worker's pod", async () => (await podToken(worker)) !== oldWorkerToken);
      assert.deepEqual(await valid(), Object.keys(credentials).slice(0, -1), 'all but the bootstrap token still work');
      // The new keys are not to be had with the old ones.
      assert.match((await run('token', 'create')).err, /must wait until the key rotation has finished/);
      assert.equal((await send(one.ports[0], await adminOf(removed), 'POST', '/skein/v1/backup/keys')).status, 409);
      assert.equal(await joinStatus(), 400);
      assert.match(
        await asNewPeer((await identityOf(one)).clusterSecret, old),
        /a key rotation began without this peer/,
      );
      const session = await send(one.ports[0], await adminOf(removed), 'POST', '/skein/v1/sessions');
      credentials['a session from the grace period'] = bearer(JSON.parse(session.text).token);
      assert.match(await ok('rotate', '--grace', '0s'), /^keys rotated/);
    } finally {
      load.isOver = true;
      await Promise.all(writing);
    }
    assert.deepEqual(load.failures, []);
    const written = (await call('GET', `${DEFAULT}/secrets`)).items.filter(({ metadata }: Json) =>
      metadata.name.startsWith('load-'),
    );
    assert.equal(written.length, load.count);

    assert.deepEqual(await valid(), []);
    // The worker hears of the end from its peer.
    await until('the worker to refuse the old CA', async () => (await atWorker(await adminOf(removed))) === 401);
    await until("the worker's kubelet", () => call('GET', `/api/v1/nodes/${worker.name}/proxy/pods`));
    await until('the old front proxy CA to go', async () => !(await trustsFrontProxy()));
    assert.equal(await joinStatus(), 401);
    const now = await identityOf(two);
    assert.equal(await completesHandshake(old.clusterSecret), false);
    await until('a handshake with the new secret', () => completesHandshake(now.clusterSecret));
    assert.match(await asNewPeer(now.clusterSecret, old), /membership record is not signed by this cluster's CA/);
    assert.notDeepEqual(await readFile(join(two.dataDir, 'store.key')), storeKey);
    await until(
      'the new CA alone',
      async () => (await call('GET', `${DEFAULT}/configmaps/kube-root-ca.crt`)).data['ca.crt'] === now.caCertPem,
    );
    const resealed = await call('GET', `${DEFAULT}/secrets/database`);
    assert.notEqual(resealed.metadata.resourceVersion, database.resourceVersion, 'the witness got it again');
    assert.match(await ok('rotate', '--status'), /^the keys were last rotated at \S+$/);
  });

  it('resumes after a peer is killed in each phase, and takes back a peer and a worker that missed it', async () => {
    const volume = join(two.dataDir, 'volumes', 'kept');
    await mkdir(join(two.dataDir, 'volumes'), { recursive: true });
    await writeFile(volume, 'data');
    const { peerId } = await identityOf(two);
    const oldPodToken = await podToken();
    const oldWorkerToken = await podToken(worker);
    await Promise.all([two.kill(), worker.kill()]);
    await until('the peer to be dead', async () => {
      const { peers } = await call('GET', '/skein/v1/status');
      return peers.some(({ name, liveness }: Json) => name === two.name && liveness === 'dead');
    });
    await until('a majority', async () => (await call('GET', '/skein/v1/status')).view.voters.length === 2);
    assert.match((await run('rotate', '--yes')).err, /peer-2 cannot be reached/);
    // A directory in the place of a temporary file makes a step fail, which holds the rotation in that phase.
    const [noKeys, noStoreKey] = [join(witness.dataDir, 'witness.json.new'), join(one.dataDir, 'store.key.next.new')];
    await Promise.all([mkdir(noKeys), mkdir(noStoreKey)]);
    const status = (pattern: RegExp) =>
      until(String(pattern), async () => pattern.test(await ok('rotate', '--status')));
    await ok('rotate', '--yes', '--without', two.name, '--grace', '1h', '--no-wait');
    await status(/phase distribute.*peer-1 +trusting.*waiting for peer peer-4/s);
    await one.kill();
    await rm(noKeys, { recursive: true });
    await one.start(MAIN);
    await status(/phase switch.*waiting for node peer-5.*end of the grace period/s);

    await witness.kill();
    await status(/waiting for a majority/);
    assert.match((await run('rotate', '--grace', '0s')).err, /keys are rotated only with one/);
    // With the token of its first start, as a service has it.
    await witness.start(MAIN, '--join', firstToken, '--witness');
    await until('the majority', () =>
      ok('rotate', '--grace', '0s', '--without', worker.name, '--no-wait').then(() => true),
    );

    await status(/phase retire.*peer-1 +retired/s);
    await one.kill();
    await rm(noStoreKey, { recursive: true });
    await one.start(MAIN);
    await status(/last rotated/);
    const said = await ok('rotate', '--status');
    assert.match(said, /peer-2 lacks the new keys: run `skein install --join TOKEN`/);
    assert.match((await call('GET', '/skein/v1/status')).warnings.join(), /peer peer-2 missed a key rotation/);
    assert.match(said, /peer-5 lacks the new keys: .* with a new worker token/);
    await worker.start(MAIN);
    await until('the worker to say why', async () => (await worker.log).includes('it missed a key rotation'));
    await worker.kill();

    await worker.start(MAIN, '--join', await ok('token', 'create', '--worker'));
    await two.start(MAIN, '--join', await ok('token', 'create'));
    await together(3, two);
    assert.equal((await identityOf(two)).peerId, peerId);
    assert.equal(existsSync(volume), true);
    assert.equal(decoded((await call('GET', `${DEFAULT}/secrets/database`, undefined, two)).data.password), 'kept');
    await until('the warning to go', async () => !(await ok('rotate', '--status')).includes('lacks'));
    await until("the pod's new token", async () => (await podToken()) !== oldPodToken);
    await until("the new token of the worker's pod", async () => (await podToken(worker)) !== oldWorkerToken);
  });
});
