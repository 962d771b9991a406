import assert from 'node:assert/strict';
import { LOCALHOST_PORTS } from '../../../../src/api/skein/docker-annotations.js';
import { ALLOWED_PATHS, ALLOWED_PORTS } from '../../../../src/api/skein/machine-access.js';
import { localhostPorts } from '../../../../src/security/admission/localhost-ports.js';
import { podSecurity } from '../../../../src/security/admission/pod-security/plugin.js';
import { sharedNetworkAdmission } from '../../../../src/security/admission/shared-networks.js';
import { attributes, lookups } from './attributes.js';

describe("a namespace's exceptions to Pod Security", () => {
  const labels = { 'pod-security.kubernetes.io/enforce': 'baseline' };
  const annotations = { [ALLOWED_PATHS]: '/etc/localtime:ro,/srv/media', [ALLOWED_PORTS]: '8090,8091' };
  const namespace = { metadata: { name: 'shop', labels, annotations } };
  const world = lookups({ namespaces: [namespace] });
  const metadata = { namespace: 'shop', name: 'web' };
  const create = (spec: object) => () => podSecurity.validate?.(attributes('pods', { metadata, spec }), world);
  const mounting = (name: string, readOnly: boolean) => ({ name, volumeMounts: [{ name: 'v', readOnly }] });
  const withPath = (path: string, readOnly: boolean, more = {}) =>
    create({ containers: [mounting('c', readOnly)], volumes: [{ name: 'v', hostPath: { path } }], ...more });
  const withPort = (hostIP: string | undefined, hostPort: number) =>
    create({ containers: [{ name: 'c', ports: [{ containerPort: 80, hostIP, hostPort }] }] });

  it('admit exactly the listed paths, and a read-only one only for reading', () => {
    withPath('/etc/localtime', true)();
    withPath('/srv/media', false)();
    for (const path of ['/srv', '/srv/media/films', '/srv/media-2', '/srv/media/..'])
      assert.throws(withPath(path, true), /hostPath volumes/);
    assert.throws(withPath('/etc/localtime', false), /hostPath volumes/);
    for (const key of ['initContainers', 'ephemeralContainers'])
      assert.throws(withPath('/etc/localtime', true, { [key]: [mounting('other', false)] }), /hostPath volumes/);
    assert.throws(withPath('/srv/media', false, { hostPID: true }), /host namespaces/);
  });

  it('admit the listed ports, and only at localhost', () => {
    withPort('127.0.0.1', 8090)();
    for (const refused of [withPort('127.0.0.1', 22), withPort(undefined, 8090), withPort('192.0.2.1', 8090)])
      assert.throws(refused, /hostPort/);
  });

  it('keep a Service at localhost if all its ports are listed', () => {
    function isKept(...ports: number[]): boolean {
      const own = { ...metadata, annotations: { [LOCALHOST_PORTS]: 'true' } };
      const service = { metadata: own, spec: { ports: ports.map((port) => ({ port })) } };
      localhostPorts.admit?.(attributes('services', service), world);
      return LOCALHOST_PORTS in own.annotations;
    }
    assert.deepEqual([isKept(8090, 8091), isKept(8090, 22)], [true, false]);
  });

  it('are set only by those who may patch all namespaces', () => {
    const user = { name: 'tenant', groups: [] };
    const update = (oldObject: typeof namespace | { metadata: object }) => () =>
      sharedNetworkAdmission.validate?.(
        attributes('namespaces', namespace, { operation: 'UPDATE', oldObject, user }),
        world,
      );
    update(namespace)();
    assert.throws(update({ metadata }), /host-paths needs the right to patch all namespaces/);
  });
});
