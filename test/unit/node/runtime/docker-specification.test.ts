import assert from 'node:assert/strict';
import { containerOf, type InspectedContainer } from '../../../../src/node/runtime/docker/observation.js';
import type { ContainerConfig } from '../../../../src/node/runtime/runtime.js';
import { PLAIN_ENGINE } from '../../../../src/node/runtime/docker/features.js';
import { containerSpecification, type ContainerPlace } from '../../../../src/node/runtime/docker/specification.js';
import { resolvConf } from '../../../../src/platform/host/resolver-files.js';
import { nativeProgram } from '../../../../src/platform/host/native.js';

const inspected = (state: Partial<InspectedContainer['State']>): InspectedContainer => ({
  Id: 'c1',
  Created: '2026-01-01T00:00:00.5Z',
  Image: 'sha256:1',
  State: {
    Status: 'exited',
    Pid: 0,
    ExitCode: 0,
    OOMKilled: false,
    Error: '',
    StartedAt: '2026-01-01T00:00:01Z',
    FinishedAt: '2026-01-01T00:00:02Z',
    ...state,
  },
  Config: { Labels: {}, Tty: false, OpenStdin: false },
  HostConfig: { NetworkMode: 'none', PidMode: '', IpcMode: '' },
  NetworkSettings: {},
});

describe('docker observations', () => {
  it('tells an end by the memory killer', () => {
    const seen = containerOf(inspected({ ExitCode: 137, OOMKilled: true }));
    assert.equal(seen.reason, 'OOMKilled');
    assert.equal(seen.exitCode, 137);
  });

  it('takes a container whose start failed for exited', () => {
    const seen = containerOf(
      inspected({ Status: 'created', ExitCode: 127, Error: 'no such file', StartedAt: '0001-01-01T00:00:00Z' }),
    );
    assert.deepEqual(
      [seen.state, seen.reason, seen.exitCode, seen.message],
      ['exited', 'ContainerCannotRun', 127, 'no such file'],
    );
    assert.equal(seen.finishedAtMs, seen.createdAtMs);
  });

  it('has no times before the start', () => {
    const zero = '0001-01-01T00:00:00Z';
    const seen = containerOf(inspected({ Status: 'created', StartedAt: zero, FinishedAt: zero }));
    assert.deepEqual([seen.state, seen.startedAtMs, seen.finishedAtMs, seen.reason], ['created', 0, 0, '']);
  });

  it('writes a resolv.conf', () => {
    const dns = { servers: ['10.96.0.10'], searches: ['a.b', 'c'], options: ['ndots:5'] };
    assert.equal(resolvConf(dns), 'search a.b c\nnameserver 10.96.0.10\noptions ndots:5\n');
    assert.equal(resolvConf({ servers: [], searches: [], options: [] }), '');
  });

  it('carries a sandbox program for both architectures', () => {
    for (const architecture of ['amd64', 'arm64']) {
      assert.equal(nativeProgram('pause', architecture)?.subarray(1, 4).toString(), 'ELF');
    }
    assert.equal(nativeProgram('pause', 'vax'), undefined);
  });
});

describe('docker specifications of containers', () => {
  const join = { id: 's', hostPid: false, hostIpc: false, sharePid: false, hostUsers: true, resolvConfPath: '/r' };
  const specificationOf = (change: Partial<ContainerConfig>, features = PLAIN_ENGINE, place: ContainerPlace = join) => {
    const config = {
      pod: { namespace: 'n', name: 'p', uid: 'u' },
      sandboxId: 's',
      name: 'c',
      attempt: 0,
      image: 'i',
      imageId: '',
      env: [],
      mounts: [],
      groups: [],
      addCapabilities: [],
      dropCapabilities: [],
      labels: {},
      annotations: {},
      resources: { cpuShares: 2, cpuQuotaUs: 0, cpuPeriodUs: 0, memoryLimitBytes: 0, oomScoreAdj: 0 },
      ...change,
    } as unknown as ContainerConfig;
    const setting = { log: { maxSize: '1m', maxFiles: 1 }, scope: 'x', lowestOomScore: -1000, features };
    return containerSpecification(config, place, setting) as Record<string, unknown> & {
      HostConfig: Record<string, unknown>;
    };
  };
  const host = (change: Partial<ContainerConfig>, features = PLAIN_ENGINE) =>
    specificationOf(change, features).HostConfig;
  const limit = (memoryLimitBytes: number) => {
    const resources = { cpuShares: 2, cpuQuotaUs: 0, cpuPeriodUs: 0, memoryLimitBytes, oomScoreAdj: 0 };
    return host({ resources })['Memory'];
  };

  it('raise memory limits to the least that a container starts with', () => {
    assert.deepEqual([limit(0), limit(4 << 20), limit(17 << 20)], [0, 16 << 20, 17 << 20]);
  });

  it('hold the namespaces of a pod that has no other container', () => {
    const start = { directory: '/s', command: ['/dev/.skein/start', 'web'] };
    const place = { hostname: 'p', hostNetwork: false, hostPid: false, hostIpc: false, sysctls: {}, start };
    const own = specificationOf({ command: ['other'] }, PLAIN_ENGINE, { ...place, resolvConfPath: undefined });
    assert.deepEqual([own['Hostname'], own['NetworkDisabled']], ['p', true]);
    assert.deepEqual([own['Entrypoint'], own['Cmd']], [start.command, []]);
    assert.equal(own.HostConfig['NetworkMode'], 'none');
    assert.deepEqual(own.HostConfig['Mounts'], [{ Type: 'bind', Source: '/s', Target: '/dev/.skein', ReadOnly: true }]);
  });

  it("give privileged containers the host's cgroup namespace, unless they ask for Docker's default", () => {
    const changes = [{ privileged: true }, { privileged: false }, { privileged: true, defaultCgroupNamespace: true }];
    const modes = changes.map((change) => host(change, { ...PLAIN_ENGINE, cgroupV2: true })['CgroupnsMode']);
    assert.deepEqual(modes, ['host', undefined, undefined]);
  });

  it('say how a container is confined', () => {
    const options = { noNewPrivileges: true, appArmor: 'strict', seLinux: { type: 't', level: 's0:c1' } };
    const labels = ['label=type:t', 'label=level:s0:c1'];
    assert.deepEqual(host(options)['SecurityOpt'], ['no-new-privileges', 'apparmor=strict', ...labels]);
    assert.deepEqual(host({ seccomp: 'unconfined' })['SecurityOpt'], ['seccomp=unconfined']);
  });

  it('follow what the engine is like', () => {
    const mount = { hostPath: '/a', containerPath: '/b', readOnly: true, propagation: 'private' } as const;
    const own = { ...mount, containerPath: '/c', relabel: true };
    const plain = host({ mounts: [mount, own] });
    assert.deepEqual([plain['UsernsMode'], plain['Binds']], [undefined, undefined]);
    assert.equal(host({}, { ...PLAIN_ENGINE, remapsUsers: true })['UsernsMode'], 'host');
    const bySystemd = host({}, { ...PLAIN_ENGINE, bySystemd: true });
    assert.deepEqual([plain['CgroupParent'], bySystemd['CgroupParent']], [undefined, 'kubepods.slice']);
    const labelled = host({ mounts: [mount, own] }, { ...PLAIN_ENGINE, seLinux: true });
    assert.deepEqual(labelled['Binds'], ['/a:/c:ro,Z', '/r:/etc/resolv.conf:rw,Z']);
    assert.equal((labelled['Mounts'] as unknown[]).length, 1);
    const newer = { ...PLAIN_ENGINE, recursiveReadOnly: true };
    const optionsOf = (recursive: boolean) =>
      (host({ mounts: [{ ...mount, recursive }] }, newer)['Mounts'] as { BindOptions?: unknown }[])[0]?.BindOptions;
    assert.deepEqual([optionsOf(false), optionsOf(true)], [{ ReadOnlyNonRecursive: true }, undefined]);
  });
});
