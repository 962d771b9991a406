import assert from 'node:assert/strict';
import { withKernelDevices } from '../../../../src/features/compose/kernel-devices.js';
import { translated, type Json } from '../../compose/project.js';

const VPN = 'services: {vpn: {image: a, cap_add: [NET_ADMIN], devices: [/dev/net/tun, /dev/fuse, /dev/dri]}}';

describe('/dev/net/tun and /dev/fuse', () => {
  it('need no offer with their capability, and a dry run names all other devices', () => {
    const { workload, warnings } = translated(VPN, {}, { isDryRun: true });
    assert.equal(workload('vpn').spec.template.metadata.annotations['skein.dev/kernel-devices'], '/dev/net/tun');
    assert.deepEqual(warnings.join().match(/(?<=must offer the device )[^:]+/g), ['skein.dev/fuse', 'skein.dev/dri']);
  });

  it('are still requested where a node offers them', () => {
    const node: Json = { metadata: { name: 'a' }, status: { allocatable: { 'skein.dev/net-tun': '1' } } };
    const first = translated(VPN, {}, { machines: { nodes: [node], pods: [], homes: [] } });
    for (const { container } of [first, translated(VPN, {}, { existing: first.objects })])
      assert.equal(container('vpn').resources.limits['skein.dev/net-tun'], '1');
  });

  it('are not given for the annotation alone, and no other device is', () => {
    const pod = { annotations: { 'skein.dev/kernel-devices': '/dev/net/tun,/dev/fuse,/dev/zero' } };
    const given = (capability: string) =>
      withKernelDevices(pod, { name: 'a', privileged: false, addCapabilities: [capability] })?.nodes.map(
        ({ hostPath }) => hostPath,
      );
    assert.deepEqual(['CHOWN', 'SYS_ADMIN', 'ALL'].map(given), [
      undefined,
      ['/dev/fuse'],
      ['/dev/net/tun', '/dev/fuse'],
    ]);
  });
});
