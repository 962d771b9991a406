import assert from 'node:assert/strict';
import { requireAddress, requireNetwork } from '../../../../../src/base/ip-address.js';
import { planProbeRoutes, planProbeRules } from '../../../../../src/node/network/paths/plan-probe-routes.js';

const settings = { clusterCidr: '10.244.0.0/16', vxlanDevice: 'skein.vxlan' };
const near = { name: 'n2', address: requireAddress('192.168.1.2'), podCIDR: requireNetwork('10.244.2.0/24') };
const ends = ['8301', '8302', '8303', '8304'].map((table) => ({
  dst: 'default',
  gateway: undefined,
  dev: undefined,
  table,
}));

describe('the routing of probes', () => {
  it('has a rule for each carrier, and replaces one for an earlier pod CIDR', () => {
    const rules = ends.map(({ table }) => ({ table, src: '10.244.2.1' }));
    assert.deepEqual(planProbeRules(near.podCIDR, rules), [
      'rule del pref 83 lookup 8303',
      'rule add pref 83 lookup 8303 from 10.244.2.0 ipproto 17 sport 7447 dport 7447 protocol 83',
    ]);
  });

  it('forces each onto its carrier, and forgets nodes that are gone', () => {
    const gone = { dst: '10.244.9.1', gateway: '192.168.1.9', dev: 'eth0', table: '8301' };
    const peers = { direct: [near], vxlan: [near], devices: { wireguard: 'skein-wg-0' } };
    assert.deepEqual(planProbeRoutes(settings, peers, [...ends.slice(0, 3), gone]), [
      'route replace 10.244.2.1 via 192.168.1.2 table 8301 proto 83',
      'route del 10.244.9.1 table 8301 proto 83',
      'route replace 10.244.2.1 via 10.244.2.0 dev skein.vxlan onlink table 8302 proto 83',
      'route replace 10.244.0.0/16 dev skein-wg-0 table 8303 proto 83',
      'route replace unreachable default table 8304 proto 83',
    ]);
  });
});
