/** Every node method, called by every kind of caller: on a real kubelet server, with real certificates and the real authorizer. */
import assert from 'node:assert/strict';
import { request } from 'node:https';
import { Readable } from 'node:stream';
import { createSecureContext } from 'node:tls';
import type { MethodName } from '../../../../src/api/node-calls/methods.js';
import { METHOD_NAMES } from '../../../../src/api/node-calls/routes.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import { NFS_LABEL, workerUser, type WorkerName } from '../../../../src/api/workers/nodes.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { NodeCallError } from '../../../../src/client/node-calls/calls.js';
import { NodeClient } from '../../../../src/client/node-calls/client.js';
import { methodServer } from '../../../../src/client/node-calls/server.js';
import { KubeletServer } from '../../../../src/node/kubelet/server/kubelet-server.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import type { Authorizer } from '../../../../src/security/authz/authorizer.js';
import { callerOf, kubeletAuthorization } from '../../../../src/security/authz/kubelet-access.js';
import { ADMIN, ClusterCa, type CertificatePem } from '../../../../src/security/ca/authority.js';
import { SimNodeCalls } from '../../../simulator/sim-node-calls.js';
import { clusterWithWorkers, mounting, type WorkerCluster } from '../../features/workers/setup.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { EXCHANGES, type Exchange } from './exchanges.js';

const REACHED = 418;
const handlers = Object.fromEntries(
  METHOD_NAMES.map((name) => [name, () => Promise.reject(new NodeCallError(REACHED, 'the handler was reached'))]),
);

const OF_ANY_WORKER: readonly MethodName[] = ['kubelet.health', 'releases.read', 'releases.pack', 'policy.announce'];
const ALL_BUT_ADMINISTRATION = METHOD_NAMES.filter((name) => !name.startsWith('worker.'));

describe('the callers of node methods', function () {
  this.timeout(120_000);
  const deps = { clock: systemClock, random: systemRandom, log: silentLogger };
  let ca: ClusterCa;
  let cluster: WorkerCluster;
  let server: KubeletServer;

  before(async () => {
    [ca, cluster] = [await ClusterCa.create(deps, 'test'), await clusterWithWorkers()];
    const authorizer: Authorizer = {
      authorize: (about) =>
        about.user.name === 'proxy-user' && about.subresource === 'proxy'
          ? { decision: 'allow', reason: '' }
          : cluster.pipeline.authorizer.authorize(about),
    };
    const { certPem, keyPem } = await ca.issueServing({ nodeName: 'n1', addresses: [] });
    server = new KubeletServer(
      { ...deps, nodeName: 'n1', runtime: new FakeRuntime(deps), pods: { list: () => [], find: () => undefined } },
      {
        host: '127.0.0.1',
        port: 0,
        tls: { cert: certPem, key: keyPem, ca: ca.certPem },
        authorize: kubeletAuthorization({ authenticator: new Authenticator([]), authorizer }, 'n1'),
        extra: [methodServer({ ...deps, callerOf }, handlers)],
      },
    );
    await server.start();
    // The calls name the volume `data` and the image `nginx`. Both belong to w1.
    const size = { accessModes: ['ReadWriteOnce'], storageClassName: 'own' };
    await cluster.create(PERSISTENTVOLUMES, 'data', {
      metadata: { name: 'data', annotations: { [COPIES]: 'w1' } },
      spec: {
        ...size,
        capacity: { storage: '1Mi' },
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'data' },
        claimRef: { namespace: 'default', name: 'db' },
      },
    });
    await cluster.create(PERSISTENTVOLUMECLAIMS, 'db', {
      spec: { ...size, volumeName: 'data', resources: { requests: { storage: '1Mi' } } },
    });
    await cluster.runPod('db', 'w1', mounting({ persistentVolumeClaim: { claimName: 'db' } }));
  });
  after(() => server.stop());

  async function allowedOf(calls: Pick<NodeClient, 'call'>): Promise<MethodName[]> {
    const statuses = await Promise.all(
      METHOD_NAMES.map((name) => {
        const { parameters, data } = EXCHANGES[name] as Exchange;
        return calls
          .call('n1', name, parameters, { data: data === undefined ? undefined : Readable.from([data]) })
          .then(
            () => REACHED,
            (error: unknown) => (error instanceof NodeCallError ? error.status : assert.fail(error as Error)),
          );
      }),
    );
    assert.deepEqual(
      statuses.filter((status) => ![401, 403, REACHED].includes(status)),
      [],
    );
    return METHOD_NAMES.filter((_, at) => statuses[at] === REACHED);
  }

  function allowedWith(certificate: CertificatePem | undefined): Promise<MethodName[]> {
    const tls = {
      secureContext: createSecureContext({ ca: ca.certPem, cert: certificate?.certPem, key: certificate?.keyPem }),
      agent: false,
    };
    const address = { host: '127.0.0.1', port: server.ports[0] };
    // Deadlines are not under test here.
    return allowedOf(
      new NodeClient(new ManualClock(), (_, options) => request({ ...options, ...tls, ...address, timeout: 0 })),
    );
  }

  const allowedTo = async (commonName: string, organizations: string[] = []) =>
    allowedWith(await ca.issueClient({ commonName, organizations }));
  const allowedToWorker = (worker: WorkerName) => allowedTo(workerUser(worker).name, workerUser(worker).groups);
  const sorted = (names: readonly MethodName[]) => names.toSorted();

  it('may call everything if they are administrators', async () => {
    assert.deepEqual(await allowedWith(await ca.issueClient(ADMIN)), METHOD_NAMES);
  });

  it("may call all but a worker's upgrade and promotion if they are peers, or have the right to nodes/proxy", async () => {
    const peer = await ca.issueServing({ nodeName: 'n2', addresses: [] });
    assert.deepEqual(await allowedWith(peer), ALL_BUT_ADMINISTRATION);
    assert.deepEqual(await allowedTo('proxy-user'), ALL_BUT_ADMINISTRATION);
  });

  it('may only check health if they are strangers, other users, upstream kubelets or removed workers', async () => {
    const lists = [
      await allowedWith(undefined),
      await allowedTo('somebody'),
      await allowedTo('system:node:k1', ['system:nodes']),
      await allowedToWorker({ name: 'gone', id: cluster.w1.id }),
      await allowedToWorker({ name: 'w1', id: cluster.w2.id }),
    ];
    assert.deepEqual(lists, Array(5).fill(['kubelet.health']));
  });

  it("get nothing of another node's volumes and images with a stolen worker", async () => {
    assert.deepEqual(await allowedToWorker(cluster.w2), OF_ANY_WORKER);
  });

  it("get a stolen worker's own volumes and images, and NFS only if its Node has the label", async () => {
    const own: MethodName[] = [
      ...OF_ANY_WORKER,
      ...([
        'volumes.prove',
        'volumes.list',
        'volumes.read',
        'volumes.clone',
        'volumes.receive',
        'journals.open',
        'journals.audit',
        'points.names',
        'points.receive',
        'images.status',
        'images.save',
      ] as const),
    ];
    assert.deepEqual(sorted(await allowedToWorker(cluster.w1)), sorted(own));
    await cluster.client.patch(NODES, '', 'w1', 'merge', { metadata: { labels: { [NFS_LABEL]: 'true' } } });
    assert.deepEqual(sorted(await allowedToWorker(cluster.w1)), sorted([...own, 'nfs.prepare', 'nfs.connect']));
  });

  it('are held to the same table in a simulation', async () => {
    const user = workerUser(cluster.w2);
    const calls = new SimNodeCalls({
      clock: systemClock,
      caller: { user: user.name, worker: cluster.w2 },
      delayMs: () => 1,
      connect: () => ({ handlers, isOpen: () => true }),
      grants: (right) =>
        cluster.pipeline.authorizer.authorize({ user, version: 'v1', subresource: '', namespace: '', ...right })
          .decision === 'allow',
    });
    assert.deepEqual(await allowedOf(calls), OF_ANY_WORKER);
  });
});
