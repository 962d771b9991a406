/** What a program finds inside its container. It must be the same on Docker and on containerd. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { errorText, silentLogger } from '../../../src/base/log.js';
import { withheldCapabilities } from '../../../src/installation/cluster/node-container.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import { DockerRuntime } from '../../../src/node/runtime/docker/docker-runtime.js';
import { wasOomKilled, memoryCgroupOf } from '../../../src/node/runtime/oom.js';
import { lowestOomScore, mayRaiseLimits } from '../../../src/node/runtime/oom-score.js';
import { openFilesLimit } from '../../../src/node/runtime/open-files.js';
import type { ContainerConfig, Runtime, Sandbox, TakeOutput } from '../../../src/node/runtime/runtime.js';
import { startContainerd } from '../../simulator/containerd-host.js';
import { busyboxRoot, findOrStartDocker } from '../../simulator/docker-host.js';
import { archiveOf, containerIn, NO_NETWORK, podOf, removeAll, shell, tarOf } from './fixtures.js';

const IMAGE = 'volumes:skein';
/** The attribute of `setcap cap_net_raw=ep`. */
const NET_RAW = Buffer.from('0100000200200000000000000000000000000000', 'hex').toString();

async function image() {
  const layer = await tarOf([
    { name: 'srv', type: 'directory', mode: 0o700, uid: 1000 },
    { name: 'srv/seed', body: 'from the image' },
    { name: 'home/linked', type: 'symlink', linkname: '../../../../../../../../../../etc' },
    { name: 'raw', type: 'directory', mode: 0o755 },
    {
      name: 'raw/grep',
      mode: 0o755,
      body: await readFile('/bin/busybox'),
      pax: { 'SCHILY.xattr.security.capability': NET_RAW },
    },
  ]);
  const Volumes = { '/srv': {}, '/new': {}, '/home/linked': {} };
  return archiveOf(IMAGE, [await buffer(await busyboxRoot()), layer], { Env: ['PATH=/bin'], Volumes });
}

for (const kind of ['containerd', 'docker'] as const) {
  describe(`a container on ${kind}`, function () {
    this.timeout(120_000);
    let stopHost: (() => Promise<void>) | undefined;
    let directory: string;
    let runtime: Runtime;
    let sandbox: Sandbox;
    let hardened: string;

    async function run(name: string, change: Partial<ContainerConfig> = {}): Promise<string> {
      const id = await runtime.createContainer({ ...containerIn(sandbox, IMAGE, name), ...change });
      await runtime.startContainer(id);
      return id;
    }

    const execWith = (script: string, take: TakeOutput, stdin?: Readable) =>
      runtime.exec(hardened, {
        command: ['sh', '-c', script],
        tty: false,
        stdin,
        onStdout: take,
        onStderr: take,
        signal: new AbortController().signal,
      });

    before(async function () {
      const host = kind === 'docker' ? await findOrStartDocker() : await startContainerd();
      if ('unavailable' in host) {
        process.stderr.write(`SKIPPED a container on ${kind}: ${host.unavailable}\n`);
        this.skip();
      }
      stopHost = () => host.stop();
      directory = await mkdtemp(join(tmpdir(), 'skein-inside-'));
      const deps = { clock: systemClock, log: silentLogger, network: NO_NETWORK };
      const options = { stateDirectory: directory, scope: `inside-${process.pid}` };
      runtime =
        'address' in host
          ? new ContainerdRuntime(deps, { ...options, address: host.address })
          : new DockerRuntime(deps, { ...options, dockerHost: host.dockerHost });
      await runtime.start();
      await runtime.loadImage(await image());
      sandbox = await runtime.runSandbox(podOf('inside'));
      const security = { user: '1000:1000', readOnlyRootfs: true, noNewPrivileges: true };
      hardened = await run('hardened', { ...security, dropCapabilities: ['ALL'], addCapabilities: ['NET_RAW'] });
    });

    after(async () => {
      if (!stopHost) return;
      await removeAll(runtime);
      await runtime.removeImage(IMAGE);
      await runtime.stop();
      await stopHost();
      // Fails if something is still mounted.
      await rm(directory, { recursive: true });
    });

    it("has the image's volumes, writable and filled from the image alone", async () => {
      const script =
        'cat /srv/seed; echo; touch /srv/a && stat -c %u:%a /srv; ls -d /new; ls /home/linked/ | grep -c os-release';
      assert.equal(await shell(runtime, hardened, script), 'from the image\n1000:700\n/new\n0');
    });

    it('has the same limit of open files everywhere', async () => {
      const limit = await openFilesLimit(mayRaiseLimits(await lowestOomScore()));
      assert.equal(await shell(runtime, hardened, 'ulimit -Sn; ulimit -Hn'), `${limit}\n${limit}`);
    });

    it('drops capabilities, also those that its machine lacks', async () => {
      const dropCapabilities = [...withheldCapabilities(), 'CHOWN'];
      const id = await run('dropped', { dropCapabilities });
      const bound = BigInt(`0x${await shell(runtime, id, "awk '/CapBnd/ { print $2 }' /proc/self/status")}`);
      // CHOWN is bit 0, and DAC_OVERRIDE is bit 1.
      assert.equal(bound & 0b11n, 0b10n);
    });

    it('shares 64 MiB of /dev/shm with its pod', async () => {
      await shell(runtime, await run('other'), 'echo shared >/dev/shm/note');
      const script = 'cat /dev/shm/note; df -k /dev/shm | awk "NR == 2 { print \\$2 }"';
      assert.equal(await shell(runtime, hardened, script), 'shared\n65536');
    });

    it('is OOMKilled when it exceeds its memory limit', async () => {
      const resources = { ...containerIn(sandbox, IMAGE, '').resources, memoryLimitBytes: 32 << 20 };
      const script = 'until [ -e /tmp/go ]; do sleep 0.1; done; exec dd if=/dev/zero of=/dev/null bs=200M count=1';
      const id = await run('greedy', { resources, command: ['sh', '-c', script] });
      const state = async () => (await runtime.listPod('inside')).containers.find((one) => one.id === id);
      assert.equal(await wasOomKilled(id, await memoryCgroupOf(id, (await state())?.pid ?? 0)), false);
      await shell(runtime, id, 'touch /tmp/go').catch(() => undefined);
      while ((await state())?.state !== 'exited') await systemClock.sleep(50);
      assert.equal((await state())?.exitCode, 137);
      // Docker 20.10 loses the event now and then.
      if (kind === 'containerd') assert.equal((await state())?.reason, 'OOMKilled');
    });

    it('reads from an attached client exactly what the client sent', async () => {
      const id = await run('reader', { command: ['sh', '-c', 'read line; echo "got $line"'], stdin: true });
      let output = '';
      const onStdout = (data: Uint8Array) => (output += Buffer.from(data).toString());
      const stdin = new PassThrough();
      stdin.write('hello\n');
      await runtime.attach(id, {
        tty: false,
        stdin,
        onStdout,
        onStderr: onStdout,
        signal: new AbortController().signal,
      });
      assert.equal(output, 'got hello\n');
    });

    async function bytesAfterPause(size: number, pauseMs: number, stdin?: Readable): Promise<number> {
      let bytes = 0;
      const take = async (data: Uint8Array) => {
        if (bytes === 0) await systemClock.sleep(pauseMs);
        bytes += data.length;
      };
      assert.equal(await execWith(`head -c ${size} /dev/zero`, take, stdin), 0);
      return bytes;
    }

    // Output is at risk if it just fits into the pipes and the engine's buffer, so that the command can exit.
    it("gives all of a command's output to a reader that pauses past its exit", async () => {
      const sizes = (kind === 'docker' ? [13, 14, 15, 16, 17] : [1, 2, 3]).map((size) => size * 100_000);
      assert.deepEqual(await Promise.all(sizes.map((size) => bytesAfterPause(size, 4_000))), sizes);
    });

    it('gives all output to a slow reader that sends input after the exit', async () => {
      for (const size of [150_000, 200_000, 250_000]) {
        const stdin = new PassThrough();
        const stopTyping = systemClock.interval(1, () => stdin.write('y'));
        assert.equal(await bytesAfterPause(size, 500, stdin).finally(stopTyping), size);
      }
    });

    it('does not let a command succeed without the end of its output, if the agent pauses as it exits', async () => {
      const sizes = (kind === 'docker' ? [1, 12, 13, 14, 15, 16, 17, 80] : [1, 2, 3]).map((size) => size * 100_000);
      const allStarted = Promise.withResolvers<void>();
      let started = 0;
      const outcomes = sizes.map(async (size) => {
        let bytes = -1;
        const take = (data: Uint8Array) => {
          if (bytes < 0 && ++started === sizes.length) allStarted.resolve();
          bytes += data.length;
        };
        const script = `echo; until [ -e /srv/go ]; do sleep 0.1; done; head -c ${size} /dev/zero`;
        const [result] = await Promise.allSettled([execWith(script, take)]);
        return result.status === 'rejected' ? errorText(result.reason) : bytes === size ? 'whole' : 'cut short';
      });
      await allStarted.promise;
      await shell(runtime, hardened, '(sleep 1; touch /srv/go) >/dev/null 2>&1 &');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_000);
      const all = await Promise.all(outcomes);
      for (const outcome of all) assert.match(outcome, /^whole$|may be incomplete/);
      // Output that fits into the buffers is safe, and so is that of a command that outlasts the pause.
      assert.deepEqual([all[0], all.at(-1)], ['whole', 'whole']);
    });

    it('gives all output of a command that exits while its input is still being sent', async () => {
      const stdin = new Readable({ read: () => void stdin.push(Buffer.alloc(65_536)) });
      let bytes = 0;
      const take = async (data: Uint8Array) => {
        bytes += data.length;
        await systemClock.sleep(10);
      };
      assert.equal(await execWith('head -c 600000 /dev/zero', take, stdin), 0);
      stdin.destroy();
      assert.equal(bytes, 600_000);
    });

    it('ends a command whose child keeps the output open, silently or not', async () => {
      const codes = ['sleep 600', 'yes'].map((child) => execWith(`${child} & exit 3`, () => systemClock.sleep(5)));
      assert.deepEqual(await Promise.all(codes), [3, 3]);
    });

    for (const shareProcessNamespace of [false, true])
      it(`ends a command with its container, in ${shareProcessNamespace ? "the pod's" : 'its own'} process namespace`, async () => {
        const pod = await runtime.runSandbox({ ...podOf(`ending-${shareProcessNamespace}`), shareProcessNamespace });
        const command = ['sh', '-c', 'until [ -e /go ]; do usleep 20000; done'];
        const id = await runtime.createContainer({ ...containerIn(pod, IMAGE, 'ending'), command });
        await runtime.startContainer(id);
        let bytes = 0;
        // The container stops while some of the output still waits for this reader.
        const take = async (data: Uint8Array) => {
          if (bytes === 0) await systemClock.sleep(3_000);
          bytes += data.length;
        };
        const code = await runtime.exec(id, {
          command: ['sh', '-c', 'head -c 60000 /dev/zero; touch /go; sleep 600'],
          tty: false,
          stdin: undefined,
          onStdout: take,
          onStderr: take,
          signal: AbortSignal.timeout(30_000),
        });
        assert.deepEqual({ code, bytes }, { code: 137, bytes: 60_000 });
      });

    if (kind === 'docker') return;

    // Docker has had this since 23.0.
    it("gets a file's capabilities without being root, and no others", async () => {
      const id = await run('raw', {
        user: '1000:1000',
        noNewPrivileges: true,
        dropCapabilities: ['ALL'],
        addCapabilities: ['NET_RAW'],
        command: ['/raw/grep', 'CapEff', '/proc/self/status'],
      });
      let log = '';
      const options = {
        follow: true,
        tailLines: undefined,
        sinceMs: undefined,
        timestamps: false,
        signal: new AbortController().signal,
      };
      for await (const { data } of runtime.logs(id, options)) log += Buffer.from(data).toString();
      assert.equal(log, 'CapEff:\t0000000000002000\n');
      assert.equal(await shell(runtime, hardened, 'grep CapEff /proc/self/status'), 'CapEff:\t0000000000000000');
    });

    it("keeps an image's volume that lies in a volume of the pod there", async () => {
      const hostPath = join(directory, 'home');
      await mkdir(join(hostPath, 'linked'), { recursive: true });
      await writeFile(join(hostPath, 'linked/data'), 'kept');
      const id = await run('claim', {
        mounts: [{ hostPath, containerPath: '/home', readOnly: false, propagation: 'private' }],
      });
      assert.equal(await shell(runtime, id, 'cat /home/linked/data'), 'kept');
    });
  });
}
