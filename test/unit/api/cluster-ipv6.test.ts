import assert from 'node:assert/strict';
import {
  address6,
  clusterIpv6,
  ipv6ConfigMap,
  ipv6Of,
  isClusterPrefix,
  nodeNetwork6,
} from '../../../src/api/skein/cluster-ipv6.js';

describe('the IPv6 prefix of a cluster', () => {
  const cluster = ipv6Of('fd12:3456:789a::/48') ?? assert.fail();

  it('is shared by the networks of nodes and the Services', () => {
    assert.deepEqual(cluster, { prefix: 'fd12:3456:789a::/48', services: 'fd12:3456:789a:ffff::/112' });
    assert.equal(nodeNetwork6(cluster, '10.244.0.0/16', '10.244.3.0/24'), 'fd12:3456:789a:3::/64');
    assert.equal(nodeNetwork6(cluster, '10.0.0.0/8', '10.255.254.0/24'), 'fd12:3456:789a:fffe::/64');
    assert.equal(address6('fd12:3456:789a:3::/64', '10.244.3.0/24', '10.244.3.17'), 'fd12:3456:789a:3::11');
  });

  it('gives nothing where two would get the same', () => {
    assert.equal(nodeNetwork6(cluster, '10.0.0.0/8', '10.255.255.0/24'), undefined);
    assert.equal(nodeNetwork6(cluster, '10.244.0.0/16', '192.168.3.0/24'), undefined);
    const small = ipv6Of('2001:db8:0:ff00::/56') ?? assert.fail();
    assert.equal(small.services, '2001:db8:0:ffff::/112');
    assert.equal(nodeNetwork6(small, '10.0.0.0/8', '10.0.255.0/24'), undefined);
    assert.equal(address6('fd12:3456:789a:3::/64', '10.244.3.0/24', '10.244.4.17'), undefined);
  });

  it('is of a size that has room for nodes, and comes back from its ConfigMap as it went in', () => {
    const sizes = ['fd00::/47', 'fd00::/57', 'fd00::', '10.0.0.0/16', 'fd00::%eth0/48', '', 'fd00::/48x'];
    assert.deepEqual(sizes.filter(isClusterPrefix), []);
    assert.deepEqual(clusterIpv6(ipv6ConfigMap('FD12:3456:789A:1::/48')), cluster);
    assert.equal(clusterIpv6(undefined), undefined);
    assert.equal(clusterIpv6({ ...ipv6ConfigMap('fd00::/48'), data: { prefix: 'nonsense' } }), undefined);
  });
});
