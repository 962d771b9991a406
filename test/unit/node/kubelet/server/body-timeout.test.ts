import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect } from 'node:tls';
import { systemClock } from '../../../../../src/base/clock.js';
import { silentLogger } from '../../../../../src/base/log.js';
import { systemRandom } from '../../../../../src/base/random.js';
import { BODY_TIMEOUT_MS, KubeletServer } from '../../../../../src/node/kubelet/server/kubelet-server.js';
import { FakeRuntime } from '../../../../../src/node/runtime/fake/fake-runtime.js';
import { ClusterCa } from '../../../../../src/security/ca/authority.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('a request body on the kubelet port', () => {
  const deps = { clock: new ManualClock(), random: systemRandom, log: silentLogger };
  const seen = new EventEmitter();
  let ca: ClusterCa;
  let server: KubeletServer;

  before(async () => {
    ca = await ClusterCa.create({ ...deps, clock: systemClock }, 'test');
    const { certPem, keyPem } = await ca.issueServing({ nodeName: 'n1', addresses: [] });
    server = new KubeletServer(
      { ...deps, nodeName: 'n1', runtime: new FakeRuntime(deps), pods: { list: () => [], find: () => undefined } },
      {
        host: '127.0.0.1',
        port: 0,
        tls: { cert: certPem, key: keyPem },
        authorize: ({ url }) => url === '/upload',
        extra: [(request) => seen.emit('upload', request)],
      },
    );
    await server.start();
  });
  after(() => server.stop());

  function put(path: string) {
    const socket = connect({ host: '127.0.0.1', port: server.ports[0] ?? 0, ca: ca.certPem });
    socket.write(`PUT ${path} HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n`);
    return { socket, closed: new Promise((resolve) => socket.on('error', resolve).on('close', resolve).resume()) };
  }

  it('may take as long as an upload makes progress', async () => {
    const { socket, closed } = put('/upload');
    const [request] = (await once(seen, 'upload')) as [IncomingMessage];
    for (let i = 0; i < 3; i++) {
      socket.write('x');
      await once(request, 'data');
      await deps.clock.advance(BODY_TIMEOUT_MS);
      assert.equal(request.socket.destroyed, false);
    }
    await deps.clock.advance(BODY_TIMEOUT_MS);
    await closed;
  });

  it('has a deadline when the caller is not authorized', async () => {
    const { socket, closed } = put('/other');
    assert.match(String(await once(socket, 'data')), / 401 /);
    await deps.clock.advance(BODY_TIMEOUT_MS);
    await closed;
  });
});
