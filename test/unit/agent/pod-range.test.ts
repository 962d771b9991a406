import assert from 'node:assert/strict';
import { loadConfig } from '../../../src/agent/config.js';
import { foundingRanges } from '../../../src/agent/pod-range.js';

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
  });
});
