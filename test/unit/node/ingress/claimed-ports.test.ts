/** The service proxy and the Ingress proxy of one node, on a machine whose programs are never run. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { GATEWAY_CONTROLLER } from '../../../../src/api/gateway/attachment.js';
import { GATEWAYCLASSES, GATEWAYS } from '../../../../src/api/gateway/resources.js';
import { ENDPOINTSLICES, SERVICES } from '../../../../src/api/resource.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Command } from '../../../../src/platform/host/command.js';
import { IngressProxy } from '../../../../src/node/ingress/ingress-proxy.js';
import { createProxy } from '../../../../src/node/proxy/proxy.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { waiter } from '../../../support/eventually.js';
import { freePorts } from '../../../support/ports.js';

const until = waiter(10_000, { pollMs: 10 });

const isFree = (port: number) =>
  new Promise<boolean>((resolve) => {
    const server = createServer().once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });

function publish(client: MemoryClient, name: string, port: number): void {
  const annotations = { 'skein.dev/published-ports': 'true', 'skein.dev/localhost-ports': 'true' };
  client.seed(SERVICES, {
    metadata: { namespace: 'shop', name, annotations },
    spec: { type: 'LoadBalancer', clusterIP: `10.96.${port >> 8}.${port & 255}`, ports: [{ port }] },
    status: { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } },
  });
  client.seed(ENDPOINTSLICES, {
    metadata: { namespace: 'shop', name, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports: [{ port: 80 }],
    endpoints: [{ addresses: ['10.244.0.2'], nodeName: 'here' }],
  });
}

describe('the ports of Ingresses and Gateways', function () {
  this.timeout(30_000);

  it('are not taken at localhost, even before HAProxy runs', async () => {
    const [httpPort = 0, httpsPort = 0, gatewayPort = 0] = await freePorts(3);
    const directory = await mkdtemp(join(tmpdir(), 'skein-claims-'));
    const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
    // HAProxy is missing, so a port that it would serve stays free.
    const command: Command = {
      run: (program) => Promise.resolve({ code: program === 'env' ? 127 : 0, stdout: '', stderr: '' }),
    };
    const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics, command };
    const ingress = new IngressProxy(
      { ...deps, event: () => undefined, recordsEvents: () => false, isFree },
      { directory, nodeName: 'here', httpPort, httpsPort, defaultCertificate: '' },
    );
    const reserved = new Set<string | undefined>();
    const proxy = createProxy(
      {
        ...deps,
        ingressClaims: ingress,
        recorder: {
          event: ({ metadata }, _type, _reason, message) => {
            if (/reserved/.test(message)) reserved.add(metadata.name);
          },
        },
      },
      { mode: 'iptables', nodeName: 'here', localhostNodePorts: false },
    );
    for (const [name, port] of Object.entries({ httpPort, httpsPort, gatewayPort })) publish(client, name, port);
    try {
      await proxy.start();
      await ingress.start();
      await until(() => reserved.size === 2);
      assert.deepEqual(await Promise.all([httpPort, httpsPort, gatewayPort].map(isFree)), [true, true, false]);
      await client.create(GATEWAYCLASSES, {
        metadata: { name: 'skein' },
        spec: { controllerName: GATEWAY_CONTROLLER },
      });
      await client.create(GATEWAYS, {
        metadata: { namespace: 'edge', name: 'edge' },
        spec: { gatewayClassName: 'skein', listeners: [{ name: 'http', protocol: 'HTTP', port: gatewayPort }] },
      });
      await until(() => reserved.has('gatewayPort'));
      assert.equal(await isFree(gatewayPort), true);
    } finally {
      await ingress.stop();
      await proxy.stop();
      await rm(directory, { recursive: true });
    }
  });
});
