import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type {
  Container,
  Pod,
  PodSecurityContext,
  SeccompProfile,
  SecurityContext,
} from '../../../../src/api/types/core-v1.js';
import { admitSecurity, PLAIN_NODE } from '../../../../src/node/kubelet/node-security.js';
import { kernelHostnameOf } from '../../../../src/node/kubelet/pod-network-files.js';
import { appArmorOf, isLone, seccompOf, userOf } from '../../../../src/node/kubelet/security.js';
import { stored } from '../../../support/stored.js';

const container = (securityContext: SecurityContext = {}): Container => ({ name: 'c', securityContext });
const pod = (securityContext: PodSecurityContext = {}, spec: Partial<Pod['spec']> = {}) =>
  stored<Pod>({
    metadata: { name: 'p', namespace: 'n' },
    spec: { containers: [container()], securityContext, ...spec },
  });

describe('security contexts', () => {
  it('take the group alone with the user of the image', () => {
    const of = (inPod: PodSecurityContext, own: SecurityContext, user = '') =>
      userOf(pod(inPod), container(own), { user });
    assert.equal(of({}, {}, '7:8'), undefined);
    assert.equal(of({ runAsUser: 1 }, { runAsUser: 2 }), '2');
    assert.equal(of({ runAsGroup: 5 }, {}), '0:5');
    assert.equal(of({ runAsGroup: 5 }, {}, '7:8'), '7:5');
    assert.equal(of({ runAsGroup: 5 }, {}, 'www'), 'www:5');
    assert.equal(of({ runAsUser: 1, runAsGroup: 5 }, { runAsGroup: 6 }), '1:6');
  });

  it('choose the filter of system calls, the one of the container first', async () => {
    const root = await mkdtemp(join(tmpdir(), 'seccomp-'));
    try {
      await mkdir(join(root, 'second'));
      await writeFile(join(root, 'second', 'p.json'), '{\n "defaultAction": "SCMP_ACT_ALLOW"\n}');
      const of = (inPod?: SeccompProfile['type'], own?: SeccompProfile['type'], localhostProfile = '') => {
        const inside = own === undefined ? {} : { seccompProfile: { type: own, localhostProfile } };
        const around = inPod === undefined ? {} : { seccompProfile: { type: inPod } };
        return seccompOf(pod(around), container(inside), [join(root, 'first'), join(root, 'second')]);
      };
      assert.equal(await of(undefined), 'unconfined');
      assert.equal(await of('RuntimeDefault'), undefined);
      assert.equal(await of('RuntimeDefault', 'Unconfined'), 'unconfined');
      assert.equal(await of(undefined, 'Localhost', 'p.json'), '{"defaultAction":"SCMP_ACT_ALLOW"}');
      await assert.rejects(
        of(undefined, 'Localhost', 'q.json'),
        /cannot load seccomp profile ".*first\/q.json": open /,
      );
      await assert.rejects(of(undefined, 'Localhost', '../second/p.json'), /must be a path below/);
    } finally {
      await rm(root, { recursive: true });
    }
  });

  it('choose the AppArmor profile, by field or by the older annotation', () => {
    const wished: PodSecurityContext = { appArmorProfile: { type: 'Localhost', localhostProfile: 'strict' } };
    assert.equal(appArmorOf(pod(), container()), undefined);
    assert.equal(appArmorOf(pod(wished), container()), 'strict');
    assert.equal(appArmorOf(pod(wished), container({ appArmorProfile: { type: 'Unconfined' } })), 'unconfined');
    const noted = pod();
    noted.metadata.annotations = { 'container.apparmor.security.beta.kubernetes.io/c': 'localhost/old' };
    assert.equal(appArmorOf(noted, container()), 'old');
  });

  it('let a pod of one container do without a sandbox, unless the machine has a say in what it runs', () => {
    const one = container({ seccompProfile: { type: 'RuntimeDefault' } });
    const local: SecurityContext = { seccompProfile: { type: 'Localhost', localhostProfile: 'p' } };
    assert.equal(isLone(pod({}, { containers: [one], ephemeralContainers: [{ name: 'debug' }] })), true);
    assert.equal(isLone(pod({}, { containers: [one, container()] })), false);
    assert.equal(isLone(pod({}, { initContainers: [one] })), false);
    assert.equal(isLone(pod({}, { shareProcessNamespace: true })), false);
    assert.equal(isLone(pod({}, { containers: [container(local)] })), false);
    assert.equal(
      isLone(pod({}, { containers: [{ ...one, volumeMounts: [{ name: 'v', mountPath: '/dev' }] }] })),
      false,
    );
  });

  it('are refused where the node cannot or must not follow', () => {
    const reason = (inPod: PodSecurityContext, spec = {}, node = PLAIN_NODE) => {
      const verdict = admitSecurity(pod(inPod, spec), node);
      return verdict && `${verdict.reason}: ${verdict.message}`;
    };
    const sysctl = (name: string) => ({ sysctls: [{ name, value: '1' }] });
    const forbidden = (text: string) => `SysctlForbidden: Pod was rejected: forbidden sysctl: ${text}`;
    assert.equal(reason(sysctl('kernel.shm_rmid_forced')), undefined);
    assert.equal(reason(sysctl('net/ipv4/tcp_syncookies')), undefined);
    assert.equal(reason(sysctl('kernel.msgmax')), forbidden('"kernel.msgmax" not allowlisted'));
    assert.equal(
      reason(sysctl('vm.swappiness'), {}, { ...PLAIN_NODE, allowedUnsafeSysctls: ['vm.*'] }),
      forbidden('"vm.swappiness" not allowlisted'),
    );
    assert.equal(
      reason(sysctl('kernel.msgmax'), {}, { ...PLAIN_NODE, allowedUnsafeSysctls: ['kernel.msg*'] }),
      undefined,
    );
    assert.equal(
      reason(sysctl('net.ipv4.tcp_syncookies'), { hostNetwork: true }),
      forbidden('"net.ipv4.tcp_syncookies" not allowed with host net enabled'),
    );
    const confined: PodSecurityContext = { appArmorProfile: { type: 'RuntimeDefault' } };
    const text = 'AppArmor: Pod was rejected: Cannot enforce AppArmor: AppArmor is not enabled on the host';
    assert.equal(reason(confined), text);
    assert.equal(reason(confined, {}, { ...PLAIN_NODE, appArmor: true }), undefined);
    assert.equal(reason({ appArmorProfile: { type: 'Unconfined' } }), undefined);
  });
});

describe('the hostname of a pod', () => {
  const of = (spec: Partial<Pod['spec']>) => kernelHostnameOf(pod({}, spec), 'node', 'cluster.local');

  it('is the whole name when the pod says so', () => {
    assert.equal(of({ subdomain: 'db' }), 'p');
    assert.equal(of({ subdomain: 'db', setHostnameAsFQDN: true }), 'p.db.n.svc.cluster.local');
    assert.equal(of({ setHostnameAsFQDN: true }), 'p');
    assert.throws(() => of({ subdomain: 'd'.repeat(60), setHostnameAsFQDN: true }), /too long \(64 is the max/);
  });
});
