/** The arm64 release under qemu-user. `scripts/release-check arm64` runs this, with the unpacked archive in SKEIN_ARM64_RELEASE. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { must } from '../e2e/harness/command.js';
import { localAgents, startTogether } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const QEMU = 'qemu-aarch64';
/** Of Debian's libc6-arm64-cross and libstdc++6-arm64-cross. */
const LIBRARIES = '/usr/aarch64-linux-gnu';

const release = process.env['SKEIN_ARM64_RELEASE'] ?? assert.fail('run this with scripts/release-check arm64');
const native = (name: string) => join(release, 'bundle/native/bin/arm64', name);

describe('the arm64 release', function () {
  this.timeout(900_000);
  let folder: string;
  beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'skein-arm64-'))));
  afterEach(() => rm(folder, { recursive: true, force: true }));

  it('Buildah runs with no other libraries than its own', async () => {
    await mkdir(join(folder, 'buildah'));
    await must('tar', ['-xzf', join(release, 'bundle/native/buildah/arm64.tar.gz'), '-C', join(folder, 'buildah')]);
    assert.match(
      await must(QEMU, ['-L', folder, join(folder, 'buildah/bin/buildah'), '--version']),
      /^buildah version/,
    );
  });

  it('pause waits, and exits with 0 on SIGTERM', async () => {
    const child = spawn(QEMU, [native('pause')], { stdio: 'inherit' });
    const exit = once(child, 'exit');
    await eventually('pause to wait for a signal', 30_000, async () =>
      (await readFile(`/proc/${child.pid}/wchan`, 'utf8')).includes('sigtimedwait'),
    );
    child.kill('SIGTERM');
    assert.deepEqual(await exit, [0, null]);
  });

  it('start runs the command once the agent allows it, and reports one that does not exist', async () => {
    const server = createServer().listen(join(folder, 'socket'));
    const script = 'mount -t tmpfs tmpfs /dev && mkdir /dev/.skein && mount --bind "$0" /dev/.skein && exec "$@"';
    const start = async (...command: string[]) => {
      const child = spawn('unshare', ['--mount', 'sh', '-c', script, folder, QEMU, native('start'), ...command]);
      const [agent] = (await once(server, 'connection')) as [Socket];
      agent.write('\n');
      const [output, report, [code]] = await Promise.all([text(child.stdout), buffer(agent), once(child, 'exit')]);
      return { output, report: [...report], code };
    };
    try {
      assert.deepEqual(await start('echo', 'hello'), { output: 'hello\n', report: [], code: 0 });
      assert.deepEqual(await start('no-such-program'), { output: '', report: [2], code: 127 });
    } finally {
      server.close();
    }
  });

  it('log-writer writes the CRI log format, and rotates', async () => {
    const script = `seq 300 | "$@" 3<&0 4</dev/null 5>/dev/null`;
    await must('sh', ['-c', script, 'sh', QEMU, native('log-writer'), 'config', `1000000:2:${folder}`]);
    const lines = (await readFile(join(folder, 'log'), 'utf8')).trimEnd().split('\n');
    assert.equal(lines.length, 300);
    const [, time = ''] = /^(\S+Z) stdout F 300$/.exec(lines.at(-1) ?? '') ?? assert.fail(lines.at(-1));
    assert(Math.abs(Date.parse(time) - Date.now()) < 3_600_000, time);
    await must('sh', ['-c', script, 'sh', QEMU, native('log-writer'), 'config', `1000:2:${folder}`]);
    assert.match(await readFile(join(folder, 'log.1'), 'utf8'), / stdout F \d+\n$/);
  });

  it('relay sets a sysctl and passes on a netlink request', async () => {
    const request = (kind: number, bytes: Buffer) =>
      Buffer.concat([Buffer.from(Uint32Array.of(kind, 0, bytes.length).buffer), bytes]);
    // RTM_NEWLINK with NLM_F_REQUEST | NLM_F_ACK: set IFF_UP on interface 1.
    const loopbackUp = Buffer.from(Uint32Array.of(32, 16 | (5 << 16), 1, 0, 0, 1, 1, 1).buffer);
    const script = '"$@" >/dev/null; cat /proc/sys/net/ipv4/ip_default_ttl; ip -o link show lo';
    const child = spawn('unshare', ['--net', 'sh', '-c', script, 'sh', QEMU, native('relay')]);
    const ttl = Buffer.from(['/proc/sys/net/ipv4/ip_default_ttl', '77'].join('\0'));
    child.stdin.end(Buffer.concat([request(1, ttl), request(0, loopbackUp)]));
    assert.match(await text(child.stdout), /^77\n1: lo: <LOOPBACK,UP/);
  });

  it('founds a cluster, keeps a write over a restart, and is joined by an agent of this machine', async () => {
    const node = join(release, 'bin/node');
    await rename(node, `${node}.arm64`);
    await writeFile(node, `#!/bin/sh\nexec ${QEMU} -L ${LIBRARIES} "$0.arm64" "$@"\n`, { mode: 0o755 });
    assert.equal(await must(node, ['-p', 'process.arch']), 'arm64\n');
    const main = join(release, 'bundle/cli/main.js');
    const [emulated, other] = await localAgents(2, folder);
    assert(emulated && other);
    const path = '/api/v1/namespaces/default/configmaps';
    try {
      await startTogether(main, [emulated]);
      const api = await emulated.open();
      await eventually('a write', 120_000, () =>
        api.call('POST', path, { metadata: { name: 'kept' }, data: { by: 'arm64' } }),
      );
      await emulated.stop();
      await startTogether(main, [emulated]);
      await other.start(MAIN, '--join', await emulated.skein(MAIN, 'token', 'create'));
      await other.ready(2);
      const { value } = await eventually('the write', 120_000, async () => (await other.open()).get(`${path}/kept`));
      assert.deepEqual(value.data, { by: 'arm64' });
    } finally {
      await Promise.all([emulated.kill(), other.kill()]);
      await rename(`${node}.arm64`, node);
    }
  });
});
