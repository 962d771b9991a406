import assert from 'node:assert/strict';
import { loadConfig } from '../../../../src/agent/config-loader.js';
import { foundingRanges, machineRangeWarning, nodeRangeWarnings } from '../../../../src/cluster/joining/pod-range.js';

describe("a new cluster's pod range", () => {
  const rangeOf = (settings: object, ...addresses: string[]) =>
    foundingRanges(loadConfig({ name: 'a', ...settings }, {}, undefined), addresses).clusterCidr;

  it('has room for 1,024 nodes', () => {
    assert.equal(rangeOf({}, '10.248.0.1', 'fd00::1'), '10.244.0.0/14');
  });

  it('is the earlier default where Services or the machine use the rest', () => {
    assert.equal(rangeOf({ serviceCidr: '10.245.0.0/16' }), '10.244.0.0/16');
    assert.equal(rangeOf({}, '10.247.3.4'), '10.244.0.0/16');
  });

  it('is left as the settings give it', () => {
    assert.equal(rangeOf({ clusterCidr: '10.128.0.0/9' }, '10.247.3.4'), '10.128.0.0/9');
    assert.equal(rangeOf({ clusterCidr: '10.244.0.0/14' }, '10.247.3.4'), '10.244.0.0/14');
  });

  it('comes with a warning when it is narrowed, or overlaps the Services as given', () => {
    const serviceCidr = '10.245.0.0/16';
    assert.match(foundingRanges({ serviceCidr }, []).warning ?? '', /so this cluster gets 10.244.0.0\/16/);
    assert.match(
      foundingRanges({ clusterCidr: '10.244.0.0/14', serviceCidr }, []).warning ?? '',
      /overlaps the Service range/,
    );
    assert.equal(foundingRanges({ serviceCidr: '10.96.0.0/12' }, ['10.248.0.1']).warning, undefined);
  });

  it('is named, with the remedy, to a machine that has an address in it', () => {
    const addresses = ['192.168.1.2', 'fd00::1', '10.246.0.7'];
    assert.match(machineRangeWarning('10.244.0.0/14', addresses) ?? '', /address 10.246.0.7, .* --cluster-cidr/);
    assert.equal(machineRangeWarning('10.244.0.0/16', addresses), undefined);
  });

  it('is named in one line with the nodes that have an address in it', () => {
    const nodes = [248, 245, 246, 247, 244].map((second) => ({
      metadata: { name: `n${second}` },
      status: { addresses: [{ type: 'InternalIP', address: `10.${second}.0.7` }] },
    }));
    assert.match(
      nodeRangeWarnings('10.244.0.0/14', nodes).join('\n'),
      /^.* of n245 \(10.245.0.7\), .* and 1 more, .*$/,
    );
    assert.deepEqual(nodeRangeWarnings('10.128.0.0/14', nodes), []);
  });
});
