/** What one agent knows and publishes, as the commands show it at another. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must, run } from '../../e2e/harness/command.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';

const until = waiter(90_000);
const GATEWAY_API = '/apis/gateway.networking.k8s.io/v1/namespaces';

describe('facts that an agent publishes', function () {
  this.timeout(400_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let first: LocalAgent;
  let second: LocalAgent;
  let guest: string;

  const skein = (kubeconfig: string, ...words: string[]) => {
    const [program, ...args] = commandLine(MAIN, ...words);
    return must(program, args, { env: { KUBECONFIG: kubeconfig, HOME: folder } });
  };

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-facts-'));
    agents = await localAgents(2, folder);
    [first, second] = agents as [LocalAgent, LocalAgent];
    await startTogether(MAIN, [first, second], ['--ingress-http-port', '8080', '--ingress-https-port', '8443']);
    guest = join(folder, 'guest.kubeconfig');
    await first.skein(MAIN, 'access', 'grant', 'guest', '-o', guest, '--project', 'shop', '--privileged');
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('give `skein ls` the ports of Ingresses, Gateway routes and host ports', async () => {
    const api = await first.open();
    const metadata = { name: 'web', labels: { app: 'web' } };
    const containers = [{ name: 'web', image: 'web', ports: [{ containerPort: 80, hostPort: 9000 }] }];
    await api.call('POST', '/apis/apps/v1/namespaces/shop/deployments', {
      metadata,
      spec: { selector: { matchLabels: metadata.labels }, template: { metadata, spec: { containers } } },
    });
    await api.call('POST', '/api/v1/namespaces/shop/services', {
      metadata,
      spec: { selector: metadata.labels, ports: [{ port: 80 }] },
    });
    const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { number: 80 } } } }];
    await api.call('POST', '/apis/networking.k8s.io/v1/namespaces/shop/ingresses', {
      metadata,
      spec: { rules: [{ host: 'shop.test', http: { paths } }] },
    });
    const listeners = [{ name: 'web', protocol: 'HTTP', port: 8081, allowedRoutes: { namespaces: { from: 'All' } } }];
    await until('a Gateway', () =>
      api.call('POST', `${GATEWAY_API}/default/gateways`, {
        apiVersion: 'gateway.networking.k8s.io/v1',
        kind: 'Gateway',
        metadata,
        spec: { gatewayClassName: 'skein', listeners },
      }),
    );
    await until('a route', () =>
      api.call('POST', `${GATEWAY_API}/shop/httproutes`, {
        apiVersion: 'gateway.networking.k8s.io/v1',
        kind: 'HTTPRoute',
        metadata,
        spec: {
          parentRefs: [{ namespace: 'default', name: 'web' }],
          hostnames: ['api.test'],
          rules: [{ matches: [{ path: { value: '/v1' } }], backendRefs: [{ name: 'web', port: 80 }] }],
        },
      }),
    );
    const addresses = async (kubeconfig: string) =>
      JSON.parse(await skein(kubeconfig, 'ls', '-n', 'shop', '-o', 'json')).items[0].addresses;
    const ofIngress = 'http://shop.test:8080/';
    const ofPod = `http://${ADDRESS}:9000`;
    await until('all addresses', async () => {
      assert.deepEqual(await addresses(second.kubeconfig), [ofIngress, 'http://api.test:8081/v1', ofPod]);
      return true;
    });
    // The Gateway belongs to another project.
    assert.deepEqual(await addresses(guest), [ofIngress, ofPod, 'api.test/v1']);
  });

  it('give `skein up` the port of its Ingress', async () => {
    const file = join(folder, 'compose.yaml');
    // Nothing listens at the address of a fake pod.
    const web = '{image: web, healthcheck: {disable: true}, x-skein: {host: blog.test, port: 80}}';
    await writeFile(file, `name: blog\nservices:\n  web: ${web}\n`);
    const [program, ...args] = commandLine(MAIN, 'up', '-f', file);
    // The first run may end before the Ingress has a status.
    await until('the URL', async () => {
      const { stdout, stderr } = await run(program, args, { env: { KUBECONFIG: first.kubeconfig, HOME: folder } });
      return (stdout + stderr).includes('web: https://blog.test:8443/');
    });
  });

  it('stop `skein upgrade` while a node has a release before the previous one', async () => {
    const api = await first.open();
    const status = { nodeInfo: { kubeletVersion: 'v1.36.4+skein.0.4.0' } };
    await api.call('POST', '/api/v1/nodes', { metadata: { name: 'attic' }, status });
    const upgrade = () => first.skein(MAIN, 'upgrade', MAIN);
    await assert.rejects(upgrade(), /upgrade attic to 0\.5\.0 first.*nothing was changed/);
    await first.skein(MAIN, 'delete', 'node', 'attic');
    await assert.rejects(upgrade(), /is not a service made by `skein install`/);
  });
});
