import assert from 'node:assert/strict';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createPodAnswers } from '../../../src/cluster/remote-readiness.js';
import type { Container, Pod } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';

describe('a pod asked from another machine', () => {
  const answers = createPodAnswers(systemClock);
  let server: Server;
  let port: number;
  let status = 200;
  const pod = (container: Partial<Container>, podIP: string | undefined = '127.0.0.1'): Pod => ({
    metadata: { name: 'a' },
    spec: { containers: [{ name: 'c', ...container }] },
    status: podIP === undefined ? {} : { podIP },
  });

  before(async () => {
    server = createServer((_request, response) => response.writeHead(status).end());
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    ({ port } = server.address() as AddressInfo);
  });
  after(() => void server.close());

  it('is held to its readiness probe', async () => {
    const probed = pod({
      readinessProbe: { httpGet: { port: 'web', path: '/' } },
      ports: [{ name: 'web', containerPort: port }],
    });
    assert.equal(await answers(probed), true);
    status = 503;
    assert.equal(await answers(probed), false);
    assert.equal(await answers(pod({ readinessProbe: { tcpSocket: { port } } })), true);
  });

  it('is held to its ports where a probe needs its kubelet or another host', async () => {
    const readinessProbe = { httpGet: { host: 'elsewhere.invalid', port } };
    assert.equal(await answers(pod({ readinessProbe, ports: [{ containerPort: port }] })), true);
    assert.equal(
      await answers(pod({ readinessProbe: { exec: { command: ['true'] } }, ports: [{ containerPort: 1 }] })),
      false,
    );
  });

  it('serves as far as can be told when its address answers, and cannot be told of without one', async () => {
    assert.equal(await answers(pod({})), true);
    assert.equal(await answers({ metadata: {}, spec: { containers: [] }, status: {} }), undefined);
  });
});
