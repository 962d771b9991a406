/** Authorization on a real kubelet server, with real certificates. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:tls';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { KubeletServer } from '../../../../src/node/kubelet/server/kubelet-server.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import type { Authorizer } from '../../../../src/security/authz/authorizer.js';
import { kubeletAuthorization } from '../../../../src/security/authz/kubelet-access.js';
import { ADMIN, ClusterCa, type CertificatePem } from '../../../../src/security/ca/authority.js';

const authenticator = new Authenticator([
  {
    authenticate: (token) =>
      Promise.resolve(token === 'good' ? { user: { name: 'prom', groups: [] }, audiences: [] } : undefined),
  },
]);

/** `prom` may get `nodes/metrics` of `n1`, `lister` its `nodes/pods`, `root` its `nodes/proxy`, and nobody anything else. */
const ALLOWED = ['prom,get,nodes,metrics,n1', 'lister,get,nodes,pods,n1', 'root,get,nodes,proxy,n1'];
const authorizer: Authorizer = {
  authorize: ({ user, verb, resource, subresource, name }) => ({
    decision: ALLOWED.includes([user.name, verb, resource, subresource, name].join()) ? 'allow' : 'no-opinion',
    reason: '',
  }),
};

const PROM = 'Authorization: Bearer good';
const UPGRADE = 'Connection: Upgrade\r\nUpgrade: websocket';

describe('access to a kubelet', () => {
  const deps = { clock: systemClock, random: systemRandom, log: silentLogger };
  let ca: ClusterCa;
  let server: KubeletServer;

  before(async () => {
    ca = await ClusterCa.create(deps, 'test');
    const { certPem, keyPem } = await ca.issueServing({ nodeName: 'n1', addresses: [] });
    server = new KubeletServer(
      { ...deps, nodeName: 'n1', runtime: new FakeRuntime(deps), pods: { list: () => [], find: () => undefined } },
      {
        host: '127.0.0.1',
        port: 0,
        tls: { cert: certPem, key: keyPem, ca: ca.certPem },
        authorize: kubeletAuthorization({ authenticator, authorizer }, 'n1'),
        extra: [({ url }) => url === '/throws' && assert.fail('a bug')],
      },
    );
    await server.start();
  });
  after(() => server.stop());

  async function status(target: string, headers: readonly string[] = [], client?: CertificatePem): Promise<number> {
    const credentials = client ? { cert: client.certPem, key: client.keyPem } : {};
    const socket = connect({ host: '127.0.0.1', port: server.ports[0] ?? 0, ca: ca.certPem, ...credentials });
    socket.write([`GET ${target} HTTP/1.1`, 'Host: a', ...headers, '', ''].join('\r\n'));
    const [head] = (await once(socket, 'data')) as [Buffer];
    socket.destroy();
    return Number(head.toString().split(' ')[1]);
  }

  it('is given to peers and administrators', async () => {
    assert.equal(await status('/pods', [], await ca.issueServing({ nodeName: 'n2', addresses: [] })), 200);
    assert.equal(await status('/pods', [], await ca.issueClient(ADMIN)), 200);
  });

  it('is not given to a client certificate for being in system:nodes', async () => {
    const client = await ca.issueClient({ commonName: 'system:node:n2', organizations: ['system:nodes'] });
    assert.equal(await status('/pods', [], client), 403);
  });

  it('is not given to unauthenticated callers', async () => {
    assert.equal(await status('/pods'), 401);
    assert.equal(await status('/pods', ['Authorization: Bearer bad']), 401);
  });

  it('is given to others for the subresource that is served', async () => {
    assert.equal(await status('/metrics/resource?x=y', [PROM]), 200);
    for (const target of ['/pods', '/metrics/../pods', '/metrics/%2e%2e/pods', '/metrics/..\\pods']) {
      assert.equal(await status(target, [PROM]), 403, target);
    }
    for (const target of ['/metrics/../exec/ns/pod/c?command=sh', '/metrics/ns/pod/c']) {
      assert.equal(await status(target, [PROM, UPGRADE]), 403, target);
    }
  });

  it('is given to the pods by nodes/pods, which allows no exec, or by nodes/proxy', async () => {
    const as = (commonName: string) => ca.issueClient({ commonName, organizations: [] });
    assert.equal(await status('/pods', [], await as('lister')), 200);
    assert.equal(await status('/pods', [], await as('root')), 200);
    assert.equal(await status('/configz', [], await as('lister')), 403);
    assert.equal(await status('/pods/../exec/ns/pod/c?command=sh', [UPGRADE], await as('lister')), 403);
  });

  it('ends only the request that is malformed, or whose handler throws', async () => {
    const admin = await ca.issueClient(ADMIN);
    assert.equal(await status('/containerLogs/%/a/b', [], admin), 400);
    assert.equal(await status('//metrics/pods', [], admin), 400);
    assert.equal(await status('http://[', [UPGRADE], admin), 400);
    assert.equal(await status('/throws', [], admin), 500);
  });
});
