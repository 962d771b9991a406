/** What the contract tests cannot reach on containerd 1.6 and cgroup v1: other runtimes' answers, and what is asked of them. */
import assert from 'node:assert/strict';
import { messages, type Status } from '../../../../../src/node/runtime/cri/api.js';
import { profileOf, type Profile } from '../../../../../src/node/runtime/cri/profile.js';
import { containerRequest, sandboxRequest, type Machine } from '../../../../../src/node/runtime/cri/requests.js';
import type { ContainerConfig, Sandbox } from '../../../../../src/node/runtime/runtime.js';
import { containerIn, podOf } from '../../../../contract/runtime/fixtures.js';
import type { Json } from '../../../../e2e/harness/api.js';

const BARE: Status = { status: null, info: {}, handlers: [], features: null };
const containerd = (config: object, driver?: number) =>
  profileOf(
    { name: 'containerd', version: 'v1.7.2+k3s' },
    { ...BARE, info: { config: JSON.stringify(config) } },
    driver,
  );
const handlers = ['', 'kata', 'crun'].map((name) => ({ name, features: { recursiveReadOnly: name !== 'kata' } }));
const CRIO = profileOf(
  { name: 'cri-o', version: '1.32.1' },
  { ...BARE, handlers, features: { strictGroups: true } },
  0,
);

describe("a CRI runtime's profile", () => {
  it('takes the cgroup driver from RuntimeConfig, else from the default handler of containerd', () => {
    const config = {
      containerd: { defaultRuntimeName: 'crun', runtimes: { crun: { options: { SystemdCgroup: true } } } },
    };
    const drivers = [containerd(config), containerd(config, 1), containerd({}), CRIO].map(({ bySystemd }) => bySystemd);
    assert.deepEqual(drivers, [true, false, false, true]);
  });

  it('finds the CNI directories in either form, and has defaults', () => {
    assert.deepEqual(containerd({ cni: { binDir: '/a', confDir: '/b' } }).cni, { bin: '/a', conf: '/b' });
    assert.equal(containerd({ cni: { binDir: '', binDirs: ['/c', '/d'] } }).cni.bin, '/c');
    const unreadable = profileOf({ name: 'other', version: '1' }, { ...BARE, info: { config: '{' } }, undefined);
    assert.deepEqual(unreadable.cni, { bin: '/opt/cni/bin', conf: '/etc/cni/net.d' });
  });

  it('declares only the features that the runtime reports', () => {
    const { handlers: names, recursiveReadOnly, strictGroups, podLimits } = CRIO.features;
    assert.deepEqual([names, recursiveReadOnly, strictGroups, podLimits], [['crun', 'kata'], true, true, false]);
    const { features, version } = containerd({});
    assert.deepEqual([features.recursiveReadOnly, features.strictGroups, version], [false, false, '1.7.2']);
  });
});

describe('requests to a CRI runtime', () => {
  const host = { lowestOomScore: -1000, cgroupV2: true, memoryCgroup: true, swapLimit: true };
  const machineOf = (profile: Profile): Machine => ({ scope: 'node', logs: '/logs', profile, host });
  const facts = { config: podOf('a-b'), folder: 'pod' };
  const limits = { cpuShares: 2, cpuQuotaUs: 0, cpuPeriodUs: 100_000, memoryLimitBytes: 1 << 30 };

  /** As the runtime decodes it. */
  function sent(profile: Profile, change: Partial<ContainerConfig>): Json {
    const config = { ...containerIn({ id: 's', ...podOf('a-b') } as unknown as Sandbox, 'web', 'c'), ...change };
    const request = containerRequest(config, facts, 'own', machineOf(profile));
    return messages.decode('CreateContainer', messages.encode('CreateContainer', request));
  }

  it('name a slice as the parent for the systemd driver', () => {
    assert.equal(sent(CRIO, {}).sandbox.linux.cgroupParent, 'kubepods.slice');
    const limited = { ...facts, config: { ...facts.config, limits } };
    const { linux } = sandboxRequest(limited, machineOf(containerd({}, 0))) as Json;
    assert.equal(linux.cgroupParent, 'kubepods-poda_b.slice');
    assert.throws(() => sandboxRequest(limited, machineOf(CRIO)), /pod-level resources are not supported with cri-o/);
  });

  it('have the whole container killed when it runs out of memory, and give it no swap', () => {
    const { resources } = sent(CRIO, { resources: { ...limits, oomScoreAdj: -997 } }).config.linux;
    const { unified, memorySwapLimitBytes, oomScoreAdj } = resources;
    assert.deepEqual([unified, memorySwapLimitBytes, oomScoreAdj], [{ 'memory.oom.group': '1' }, 1 << 30, -997]);
  });

  it('tell root from no user, and a default AppArmor profile from no wish', () => {
    const asked = sent(CRIO, { user: '0:0', requiresAppArmor: true }).config.linux.security;
    assert.deepEqual([asked.uid, asked.gid, asked.appArmor.type], [{ value: 0 }, { value: 0 }, 0]);
    const silent = sent(CRIO, {}).config.linux.security;
    assert.deepEqual([silent.uid, silent.gid, silent.appArmor], [null, null, null]);
  });

  it('leave a CDI device with hooks to a runtime that reads CDI files', () => {
    const nodes = [{ hostPath: '/dev/zero', containerPath: '/dev/gpu', permissions: 'rw' }];
    const cdi = { names: ['a.test/gpu=0'], nodes, mounts: [], hooks: [{ stage: 'prestart', path: '/hook' } as const] };
    const { config } = sent(containerd({ enableCDI: true }), { devices: { nodes: [], annotations: {}, cdi } });
    assert.deepEqual([config.cdiDevices, config.devices], [[{ name: 'a.test/gpu=0' }], []]);
  });

  it('are refused where the runtime would ignore a field', () => {
    const mounts = [
      { hostPath: '/a', containerPath: '/a', readOnly: true, recursive: true, propagation: 'private' } as const,
    ];
    assert.throws(() => sent(containerd({}), { mounts }), /recursive read-only mounts are not supported/);
    assert.throws(() => sent(containerd({}), { strictGroups: true }), /strict supplemental groups are not supported/);
    const { config } = sent(CRIO, { mounts, strictGroups: true });
    assert.deepEqual([config.mounts[0].recursive, config.linux.security.groupsPolicy], [true, 1]);
  });
});
