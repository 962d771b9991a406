import assert from 'node:assert/strict';
import { localhostPorts } from '../../../../src/security/admission/localhost-ports.js';
import { attributes, lookups } from './attributes.js';

describe('a Service that asks for ports at localhost', () => {
  function isKept(level: string | undefined, subresource = ''): boolean {
    const labels = level === undefined ? {} : { 'pod-security.kubernetes.io/enforce': level };
    const metadata = { namespace: 'shop', name: 'web', annotations: { 'skein.dev/localhost-ports': 'true' } };
    const request = attributes('services', { metadata }, { operation: 'UPDATE', subresource });
    assert.ok(localhostPorts.handles(request));
    localhostPorts.admit?.(request, lookups({ namespaces: [{ metadata: { name: 'shop', labels } }] }));
    return 'skein.dev/localhost-ports' in metadata.annotations;
  }

  it('keeps the annotation only where pods may have host ports', () => {
    assert.deepEqual(
      [undefined, 'privileged', 'baseline', 'restricted', 'mistyped'].map((level) => isKept(level)),
      [true, true, false, false, false],
    );
  });

  it('cannot get it through its status', () => {
    assert.equal(isKept('baseline', 'status'), false);
  });
});
