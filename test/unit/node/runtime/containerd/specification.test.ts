import assert from 'node:assert/strict';
import {
  capabilitiesOf,
  containerSpecification,
  type Host,
  type Place,
} from '../../../../../src/node/runtime/containerd/specification.js';
import { defaultProfile, readProfile } from '../../../../../src/node/runtime/containerd/seccomp.js';
import type { ContainerConfig } from '../../../../../src/node/runtime/runtime.js';

const config: ContainerConfig = {
  pod: { namespace: 'default', name: 'p', uid: 'u' },
  sandboxId: 's',
  name: 'main',
  attempt: 0,
  imageId: '',
  image: 'busybox',
  command: undefined,
  args: undefined,
  workingDir: undefined,
  env: [['PATH', '/own']],
  mounts: [],
  resources: { cpuShares: 512, cpuQuotaUs: 0, cpuPeriodUs: 100_000, memoryLimitBytes: 0, oomScoreAdj: -998 },
  user: undefined,
  groups: [],
  privileged: false,
  readOnlyRootfs: false,
  addCapabilities: [],
  dropCapabilities: [],
  noNewPrivileges: false,
  stdin: false,
  stdinOnce: false,
  tty: false,
  labels: {},
  annotations: {},
};

const place: Place = { hostname: 'p', hostNetwork: false, hostPid: false, hostIpc: false, sysctls: {}, files: [] };
const image = { os: 'linux', architecture: 'amd64', config: { Env: ['PATH=/image', 'LANG=C'], WorkingDir: '/srv' } };
const root = { uid: 0, gid: 0, additionalGids: [] };
const host: Host = {
  lowestOomScore: -500,
  bySystemd: false,
  cgroupV2: false,
  memoryCgroup: true,
  swapLimit: true,
  capabilities: 2n ** 41n - 1n,
};

interface Spec {
  readonly process: {
    readonly env: readonly string[];
    readonly cwd: string;
    readonly oomScoreAdj: number;
    readonly capabilities: { readonly bounding: readonly string[]; readonly effective?: readonly string[] };
  };
  readonly mounts: readonly {
    readonly destination: string;
    readonly source: string;
    readonly options: readonly string[];
  }[];
  readonly linux: {
    readonly namespaces: readonly { readonly type: string; readonly path?: string }[];
    readonly sysctl: Readonly<Record<string, string>>;
    readonly resources: { readonly memory?: object; readonly unified?: object };
    readonly seccomp?: unknown;
    readonly maskedPaths?: readonly string[];
    readonly rootfsPropagation?: string;
  };
}

const specify = (
  change: Partial<ContainerConfig> = {},
  where: Partial<Place> = {},
  user = root,
  machine: Partial<Host> = {},
): Spec =>
  containerSpecification(
    'c1',
    { ...config, ...change },
    image,
    { ...place, ...where },
    { args: ['x'], user, devices: [] },
    { ...host, ...machine },
  ) as Spec;

describe('what containerd is told of a container', () => {
  it('puts the pod before the image, and the image before what is usual', () => {
    const { env, cwd } = specify().process;
    assert.deepEqual([...env].sort(), ['HOSTNAME=p', 'LANG=C', 'PATH=/own']);
    assert.equal(cwd, '/srv');
    assert.equal(specify({ workingDir: '/w' }).process.cwd, '/w');
  });

  it('grants the capabilities that Docker does, and those asked for', () => {
    const granted = (change: Partial<ContainerConfig>) => specify(change).process.capabilities.bounding;
    assert.equal(granted({}).length, 14);
    assert.deepEqual(granted({ dropCapabilities: ['ALL'], addCapabilities: ['net_bind_service'] }), [
      'CAP_NET_BIND_SERVICE',
    ]);
    assert.ok(!granted({ dropCapabilities: ['CHOWN'] }).includes('CAP_CHOWN'));
    assert.equal(granted({ addCapabilities: ['ALL'] }).length, 41);
    assert.equal(granted({ addCapabilities: ['ALL'], dropCapabilities: ['SYS_ADMIN'] }).length, 40);
    assert.equal(granted({ privileged: true }).length, 41);
  });

  it('takes all capabilities for those that the machine has to give', () => {
    const withoutResource = host.capabilities - 2n ** 24n;
    for (const change of [{ privileged: true }, { addCapabilities: ['ALL'] }]) {
      const granted = capabilitiesOf({ ...config, ...change }, withoutResource);
      assert.equal(granted.length, 40);
      assert.ok(!granted.includes('CAP_SYS_RESOURCE'));
    }
  });

  it('gives other users than root the same sets, so that file capabilities work under no_new_privs', () => {
    const { effective, bounding } = specify({}, {}, { uid: 1000, gid: 0, additionalGids: [] }).process.capabilities;
    assert.deepEqual(effective, bounding);
  });

  it('asks only for the memory settings that the cgroups have', () => {
    const limit = 1 << 30;
    const on = (machine: Partial<Host>) => {
      const limited = { resources: { ...config.resources, memoryLimitBytes: limit } };
      const { memory, unified } = specify(limited, {}, root, machine).linux.resources;
      return [memory, unified];
    };
    assert.deepEqual(on({ cgroupV2: true }), [{ limit, swap: limit }, { 'memory.oom.group': '1' }]);
    assert.deepEqual(on({}), [{ limit, swap: limit }, undefined]);
    assert.deepEqual(on({ swapLimit: false }), [{ limit }, undefined]);
    assert.deepEqual(on({ cgroupV2: true, memoryCgroup: false }), [undefined, undefined]);
  });

  it('raises scores that this machine does not allow', () => {
    assert.equal(specify().process.oomScoreAdj, -500);
  });

  it('joins its pod, and otherwise has namespaces of its own', () => {
    const { namespaces, sysctl } = specify({}, { joins: 7, joinsPid: 9, sysctls: { 'kernel.msgmax': '1' } }).linux;
    const paths = Object.fromEntries(namespaces.map(({ type, path }) => [type, path]));
    assert.deepEqual(paths, {
      mount: undefined,
      uts: '/proc/7/ns/uts',
      network: '/proc/7/ns/net',
      ipc: '/proc/7/ns/ipc',
      pid: '/proc/9/ns/pid',
    });
    // They are the sandbox's, which has set them.
    assert.deepEqual(sysctl, {});
    const own = specify({}, { hostNetwork: true, hostPid: true, hostIpc: true }).linux;
    assert.deepEqual(
      own.namespaces.map(({ type }) => type),
      ['mount', 'uts'],
    );
    assert.deepEqual(own.sysctl, {});
  });

  it('mounts what lies above first, and the pod before its own files', () => {
    const mount = { readOnly: false, propagation: 'private' } as const;
    const { mounts, linux } = specify(
      {
        mounts: [
          { ...mount, hostPath: '/b', containerPath: '/data/b' },
          { ...mount, hostPath: '/a', containerPath: '/data', propagation: 'rslave' },
          { ...mount, hostPath: '/h', containerPath: '/etc/hostname', readOnly: true },
        ],
      },
      {
        files: [
          ['/etc/hostname', '/other'],
          ['/etc/resolv.conf', '/r'],
        ],
      },
    );
    const own = mounts.slice(7).map(({ destination, source }) => [destination, source]);
    assert.deepEqual(own, [
      ['/data', '/a'],
      ['/data/b', '/b'],
      ['/etc/hostname', '/h'],
      ['/etc/resolv.conf', '/r'],
    ]);
    assert.deepEqual(mounts.find(({ source }) => source === '/a')?.options, ['rbind', 'rslave']);
    assert.deepEqual(mounts.find(({ source }) => source === '/b')?.options, ['rbind', 'rprivate']);
    assert.equal(linux.rootfsPropagation, 'rslave');
  });

  it('lets a privileged container do everything', () => {
    const { seccomp, maskedPaths } = specify({ privileged: true }).linux;
    assert.deepEqual([seccomp, maskedPaths], [undefined, undefined]);
    assert.notEqual(specify().linux.seccomp, undefined);
    assert.equal(specify({ seccomp: 'unconfined' }).linux.seccomp, undefined);
  });
});

describe('system calls of containers', () => {
  const allowed = (profile: ReturnType<typeof defaultProfile>, name: string) =>
    profile.syscalls.some(({ names, action, args }) => names.includes(name) && action === 'SCMP_ACT_ALLOW' && !args);

  it('follow from what a container may do', () => {
    const plain = defaultProfile([], 'x64');
    assert.deepEqual(
      ['read', 'mount', 'clone', 'chroot'].map((name) => allowed(plain, name)),
      [true, false, false, false],
    );
    const more = defaultProfile(['CAP_SYS_ADMIN', 'CAP_SYS_CHROOT'], 'x64');
    assert.deepEqual(
      ['mount', 'clone', 'chroot'].map((name) => allowed(more, name)),
      [true, true, true],
    );
  });

  it('fail with ENOSYS when they are newer than the list, and with EPERM when they are denied', () => {
    const profile = defaultProfile([], 'x64');
    assert.equal(profile.defaultErrnoRet, 38);
    for (const name of ['fchmodat2', 'cachestat', 'mseal', 'statmount', 'futex_wait'])
      assert.ok(allowed(profile, name), name);
    const denied = profile.syscalls
      .filter(({ errnoRet, args }) => errnoRet === 1 && !args)
      .flatMap(({ names }) => names);
    for (const name of ['io_uring_setup', 'mount', 'keyctl']) assert.ok(denied.includes(name), name);
    assert.deepEqual(
      denied.filter((name) => allowed(profile, name)),
      [],
    );
    assert.ok(!allowed(profile, 'socket'));
  });

  it("follow the conditions of a profile in Docker's form", () => {
    const rule = (name: string, condition: object) => ({ names: [name], action: 'SCMP_ACT_ALLOW', ...condition });
    const text = JSON.stringify({
      defaultAction: 'SCMP_ACT_ERRNO',
      defaultErrnoRet: 38,
      syscalls: [
        rule('mount', { includes: { caps: ['CAP_SYS_ADMIN'] } }),
        rule('clone', { excludes: { caps: ['CAP_SYS_ADMIN'] } }),
        rule('set_tls', { includes: { arches: ['arm64'] } }),
        rule('ptrace', { includes: { minKernel: '4.8' } }),
        rule('mseal', { includes: { minKernel: '6.10' } }),
      ],
    });
    const read = (...capabilities: string[]) => readProfile(text, capabilities, { arch: 'x64', kernel: '6.9.0-1' });
    assert.deepEqual(
      read().syscalls.flatMap(({ names }) => names),
      ['clone', 'ptrace'],
    );
    assert.deepEqual(
      read('CAP_SYS_ADMIN').syscalls.flatMap(({ names }) => names),
      ['mount', 'ptrace'],
    );
    assert.equal(read().defaultErrnoRet, 38);
  });

  it('are read from profiles as Docker and Kubernetes keep them', () => {
    const text = JSON.stringify({
      defaultAction: 'SCMP_ACT_ERRNO',
      archMap: [{ architecture: 'SCMP_ARCH_X86_64', subArchitectures: ['SCMP_ARCH_X86'] }],
      syscalls: [{ name: 'read', action: 'SCMP_ACT_ALLOW', args: null, includes: {} }],
    });
    assert.deepEqual(readProfile(text, []), {
      defaultAction: 'SCMP_ACT_ERRNO',
      architectures: ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86'],
      syscalls: [{ names: ['read'], action: 'SCMP_ACT_ALLOW' }],
    });
  });
});
