/** Our OCI specs beside those that containerd's CRI plugin makes for the same pods, field by field. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { isRecord } from '../../../src/base/is-record.js';
import { silentLogger } from '../../../src/base/log.js';
import { METHODS, type Any } from '../../../src/node/runtime/containerd/api.js';
import { ContainerdClient } from '../../../src/node/runtime/containerd/client.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import { readHost } from '../../../src/node/runtime/containerd/host.js';
import type { SeccompRule } from '../../../src/node/runtime/containerd/seccomp.js';
import type { ContainerConfig, Sandbox, SandboxConfig } from '../../../src/node/runtime/runtime.js';
import { startContainerd, type ContainerdHost } from '../../simulator/containerd-host.js';
import { busyboxRoot } from '../../simulator/docker-host.js';
import { CriPlugin, criSettings } from './cri-plugin.js';
import { archiveOf, containerIn, NO_NETWORK, podOf, removeAll, tarOf } from './fixtures.js';

/** Facts that only one side has: `+` ours, `-` the CRI plugin's. */
const INTENDED: readonly (readonly [RegExp, string])[] = [
  [/^.\.(?:ociVersion|annotations|linux\.cgroupsPath)/, 'names and versions of each runtime'],
  [/^\+\.process\.rlimits\[RLIMIT_NOFILE]/, 'the same limit of open files on every machine'],
  [/^-\.mounts\[.*]\.options="rw"$/, "it makes runc 1.2 clear the source's flags, such as noexec"],
  [/^-\.linux\.resources\.cpu\.period=100000$/, "without a quota, the period is the kernel's default anyway"],
  [/^-\.linux\.seccomp\.architectures="SCMP_ARCH_X32"/, 'distributions disable x32, and it costs 10 ms per start'],
  [
    /^\+\.linux\.seccomp\.(?:defaultErrnoRet=38|syscalls=SCMP_ACT_ERRNO1 )|^-.*ERRNO38 clone3/,
    'ENOSYS is the default, so what gets EPERM is listed',
  ],
  [
    /^-.*ALLOW io_uring_|^..linux.seccomp.syscalls=SCMP_ACT_ALLOW socket\b/,
    'io_uring, AF_ALG and AF_VSOCK are closed, as in current containerd',
  ],
  [
    /^\+.*ALLOW (?:cachestat|fchmodat2|futex_\w+|\w+xattrat|listmount|statmount|lsm_\w+|map_shadow_stack|mseal|name_to_handle_at|process_vm_\w+|uretprobe)$/,
    'system calls that current containerd allows and older releases do not',
  ],
];

const IMAGE = 'app:1';
const IMAGE_CONFIG = {
  User: 'web',
  Entrypoint: ['sleep'],
  Cmd: ['600'],
  Env: ['PATH=/bin', 'LANG=C'],
  WorkingDir: '/home',
  Volumes: { '/var/cache': {} },
};

const dns = { servers: ['192.0.2.53'], searches: [], options: [] };
const PODS = {
  plain: { ...podOf('plain'), dns },
  shared: { ...podOf('shared'), dns, shareProcessNamespace: true },
  host: {
    ...podOf('host'),
    dns,
    hostname: hostname(),
    hostNetwork: true,
    hostPid: true,
    hostIpc: true,
    privileged: true,
  },
} satisfies Record<string, SandboxConfig>;

const volume = (containerPath: string, readOnly = false) =>
  ({ hostPath: tmpdir(), containerPath, readOnly, propagation: 'private' }) as const;

const CASES: Readonly<Record<string, readonly [keyof typeof PODS, Partial<ContainerConfig>]>> = {
  'the image as it is': ['plain', { command: undefined }],
  'arguments, environment and a terminal': [
    'plain',
    { command: undefined, args: ['1'], env: [['LANG', 'a\n"b" $c']], workingDir: '/tmp', tty: true },
  ],
  'root with changed capabilities': [
    'plain',
    { user: '0', addCapabilities: ['SYS_ADMIN', 'NET_ADMIN'], dropCapabilities: ['CHOWN'] },
  ],
  'a hardened container': [
    'plain',
    {
      user: '33:500',
      groups: [7],
      readOnlyRootfs: true,
      noNewPrivileges: true,
      dropCapabilities: ['ALL'],
      addCapabilities: ['NET_BIND_SERVICE'],
    },
  ],
  'an unknown user without seccomp': ['plain', { user: '1000', seccomp: 'unconfined' }],
  limits: [
    'plain',
    {
      resources: {
        cpuShares: 512,
        cpuQuotaUs: 50_000,
        cpuPeriodUs: 100_000,
        memoryLimitBytes: 64 << 20,
        oomScoreAdj: 900,
      },
    },
  ],
  'volumes and a device': [
    'plain',
    {
      mounts: [
        volume('/data/inner', true),
        volume('/data'),
        volume('/var/cache'),
        { ...volume('/dev/block'), hostPath: '/dev/zero', isDevice: true },
      ],
    },
  ],
  'a shared process namespace': ['shared', {}],
  "the host's namespaces": ['host', {}],
  'a privileged container': ['host', { user: '0', privileged: true }],
};

/** A spec as a set of `path=value`. Lists count as sets but for the arguments, and an empty value is the same as none. */
function factsOf(value: unknown, path = ''): string[] {
  if (path === '.process.args') return [`${path}=${JSON.stringify(value)}`];
  // The last value of a name counts.
  if (path === '.process.env')
    return [...new Map((value as string[]).map((text) => [text.split('=')[0], `${path}=${text}`])).values()];
  if (path === '.linux.seccomp.syscalls') {
    return (value as SeccompRule[]).flatMap(({ names, action, errnoRet = '', args = [] }) => {
      const conditions = args.map(
        ({ index, op, value: first, valueTwo = 0 }) => ` ${index} ${op} ${first} ${valueTwo}`,
      );
      return names.map((name) => `${path}=${action}${errnoRet} ${name}${conditions.join('')}`);
    });
  }
  if (Array.isArray(value)) {
    return value.flatMap((item: unknown) => {
      const key = isRecord(item) ? (item['destination'] ?? item['type'] ?? '') : undefined;
      const device = isRecord(item) && 'major' in item ? ` ${String(item['major'])}:${String(item['minor'])}` : '';
      return factsOf(item, typeof key === 'string' ? `${path}[${key}${device}]` : path);
    });
  }
  if (isRecord(value)) return Object.entries(value).flatMap(([name, item]) => factsOf(item, `${path}.${name}`));
  // Each runtime has its own directories and processes.
  const text = JSON.stringify(value)
    .replace(/^"\/.*[0-9a-f]{64}.*"$|^".*\.resolv\.conf"$/, 'OWN')
    .replace(/\/proc\/\d+\//, '/proc/PID/');
  return value ? [`${path}=${text}`] : [];
}

describe("OCI specs beside those of containerd's CRI plugin", function () {
  this.timeout(120_000);
  let host: ContainerdHost | undefined;
  let directory: string;
  let runtime: ContainerdRuntime;
  let cri: CriPlugin;
  const sandboxes = new Map<SandboxConfig, Sandbox>();

  before(async function () {
    const started = await startContainerd((own) => criSettings(own, IMAGE));
    if ('unavailable' in started) {
      process.stderr.write(`SKIPPED OCI specs beside the CRI plugin's: ${started.unavailable}\n`);
      this.skip();
    }
    host = started;
    directory = await mkdtemp(join(tmpdir(), 'skein-cri-'));
    const deps = { clock: systemClock, log: silentLogger, network: NO_NETWORK };
    const options = { address: host.address, stateDirectory: directory, scope: 'cri', namespace: 'k8s.io' };
    runtime = new ContainerdRuntime(deps, options);
    cri = new CriPlugin(host.address);
    const users = await tarOf([
      { name: 'etc/passwd', body: 'root:x:0:0::/root:/bin/sh\nweb:x:33:34::/home:/bin/sh\n' },
      { name: 'etc/group', body: 'root:x:0:\nweb:x:34:\nlogs:x:40:web\n' },
    ]);
    await runtime.loadImage(await archiveOf(IMAGE, [await buffer(await busyboxRoot()), users], IMAGE_CONFIG));
    await runtime.start();
    // Or the plugin would try to pull it.
    while (!(await cri.hasImage(IMAGE))) await systemClock.sleep(50);
  });

  after(async () => {
    if (!host) return;
    await Promise.all([cri.stop(), removeAll(runtime)]);
    await runtime.stop();
    await host.stop();
    await rm(directory, { recursive: true, force: true });
  });

  async function facts(id: string): Promise<Set<string>> {
    const client = new ContainerdClient(systemClock, host?.address ?? '', 'k8s.io');
    const { container } = await client.call<{ container: { spec: Any } }>(METHODS.getContainer, { id });
    client.close();
    return new Set(factsOf(JSON.parse(Buffer.from(container.spec.value).toString())));
  }

  for (const [index, [title, [podName, change]]] of Object.entries(CASES).entries()) {
    it(`differ only as intended for ${title}`, async () => {
      const pod = PODS[podName];
      const sandbox = sandboxes.get(pod) ?? (await runtime.runSandbox(pod));
      sandboxes.set(pod, sandbox);
      const mounts = [...(change.mounts ?? []), { ...volume('/etc/hosts'), hostPath: '/etc/hosts' }];
      const config = { ...containerIn(sandbox, IMAGE, `c${index}`), ...change, mounts };
      const ours = await facts(await runtime.createContainer(config));
      const theirs = await facts(await cri.create(pod, config, IMAGE_CONFIG.User, (await readHost()).cgroupV2));
      const only = (sign: string, one: Set<string>, other: Set<string>) =>
        [...one].filter((fact) => !other.has(fact)).map((fact) => sign + fact);
      const differences = [...only('+', ours, theirs), ...only('-', theirs, ours)];
      assert.ok(ours.has('.root.path="rootfs"'));
      // The plugin joins the sandbox's namespaces, which for such a pod are the host's.
      const isHosts = (fact: string) => podName === 'host' && /^-\.linux\.namespaces\[(?:ipc|network|pid)]/.test(fact);
      assert.equal(
        differences.filter((fact) => !isHosts(fact) && !INTENDED.some(([pattern]) => pattern.test(fact))).join('\n'),
        '',
      );
    });
  }
});
