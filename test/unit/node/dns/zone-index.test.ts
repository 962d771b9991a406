import assert from 'node:assert/strict';
import type { EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { ZoneIndex } from '../../../../src/node/dns/zone-index.js';
import { stored } from '../../../support/stored.js';

const service = (clusterIP: string) => stored({ metadata: { namespace: 'shop', name: 'db' }, spec: { clusterIP } });
const slice = (name: string, ip: string) =>
  stored<EndpointSlice>({
    metadata: { namespace: 'shop', name, labels: { 'kubernetes.io/service-name': 'db' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: [ip] }],
  });

describe('the index of the DNS zone', () => {
  it('has endpoints only while their Service is headless, whichever comes first', () => {
    const zone = new ZoneIndex();
    const known = () => [zone.endpointsOf('shop', 'db').map(({ ip }) => ip), zone.endpointsAt('10.244.0.2').length];
    zone.setSlice(slice('a', '10.244.0.2'));
    zone.setService(service('10.96.0.5'));
    assert.deepEqual(known(), [[], 0]);
    zone.setService(service('None'));
    zone.setSlice(slice('b', '10.244.0.3'));
    zone.setService(service('None'));
    assert.deepEqual(known(), [['10.244.0.2', '10.244.0.3'], 1]);
    zone.removeService(service('None'));
    assert.deepEqual(known(), [[], 0]);
    zone.removeSlice(slice('a', '10.244.0.2'));
    zone.setService(service('None'));
    assert.deepEqual(known(), [['10.244.0.3'], 0]);
  });
});
