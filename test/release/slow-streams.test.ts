/**
 * Streams whose reader is slow for longer than any of kubectl's deadlines, through a peer that does not run the pod. All
 * run at once, over SPDY and over WebSocket.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { systemClock } from '../../src/base/clock.js';
import { errorText } from '../../src/base/log.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { kubectlOf, outerKubectlVersions } from '../e2e/harness/kubectl.js';
import { eventually } from '../support/eventually.js';

const VERSIONS = outerKubectlVersions('1.27', '1.30', '1.33');
const LOG_BYTES = 6_000_000;
/** Takes 8 kB five times a second, for the given number of reads, and then the rest. Prints the number of bytes. */
const slowCount = (reads: number) =>
  `(for i in $(seq ${reads}); do dd bs=8k count=1 2>/dev/null; sleep 0.2; done; cat) | wc -c`;
const PROGRAM = `
  yes ${'x'.repeat(999)} | head -c ${LOG_BYTES}
  exec sleep 3600`;

async function countSlowly(output: Readable, bytesPerSecond: number): Promise<number> {
  let bytes = 0;
  for await (const chunk of output as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    await systemClock.sleep((chunk.length / bytesPerSecond) * 1000);
  }
  return bytes;
}

describe('streams with a slow reader', function () {
  this.timeout(400_000);
  const cluster = useCluster(2, { problems: [] });

  function start(version: string, ...line: string[]) {
    const server = `https://${cluster.agent(2).address}:6443`;
    const child = spawn(kubectlOf(version) as string, ['--kubeconfig', cluster.kubeconfig, '-s', server, ...line]);
    child.stdin.on('error', () => undefined);
    const ended = Promise.all([once(child, 'exit'), text(child.stderr)]).then(([[code], said]) => `${code} ${said}`);
    return { child, ended };
  }

  async function download(version: string, bytes: number, ...line: string[]) {
    const { child, ended } = start(version, ...line);
    // Node.js discards the unread output of a process that has exited, unless it is being iterated.
    const got = await countSlowly(child.stdout, 70_000);
    assert.deepEqual([got, await ended], [bytes, '0 ']);
  }

  const exec = (version: string, bytes: number) =>
    download(version, bytes, 'exec', 'slow', '--', 'head', '-c', String(bytes), '/dev/zero');

  async function execUpload(version: string) {
    const { child, ended } = start(version, 'exec', '-i', 'slow', '--', 'sh', '-c', slowCount(400));
    child.stdin.end(Buffer.alloc(30_000_000));
    assert.deepEqual([(await text(child.stdout)).trim(), await ended], ['30000000', '0 ']);
  }

  /** The pod's program closes its sending side at once. */
  async function forwardUpload(version: string, port: number, host: string) {
    const inPod = (script: string) => cluster.kubectlMust(1, ['exec', 'slow', '--', 'sh', '-c', script]);
    await inPod(`(nc -l -p ${port} ${host} </dev/null | ${slowCount(50)} >/tmp/${port}) >/dev/null 2>&1 &`);
    await eventually('the pod listens', 30_000, async () => (await inPod('netstat -ltn')).includes(`:${port}`));
    const { child, ended } = start(version, 'port-forward', 'slow', `:${port}`);
    try {
      const [said] = await once(child.stdout, 'data');
      const local = Number(/127\.0\.0\.1:(\d+)/.exec(String(said))?.[1]);
      const socket = connect({ host: '127.0.0.1', port: local, allowHalfOpen: true }).on('error', () => undefined);
      socket.resume().end(Buffer.alloc(20_000_000));
      let count = '';
      await eventually('the upload ends', 120_000, async () => (count = await inPod(`cat /tmp/${port}`)) !== '');
      assert.equal(count.trim(), '20000000');
    } finally {
      child.kill();
      await ended;
    }
  }

  it('lose nothing, and succeed', async () => {
    const command = ['--command', '--', 'sh', '-c', PROGRAM];
    const overrides = JSON.stringify({ spec: { nodeName: 'h1', terminationGracePeriodSeconds: 0 } });
    await cluster.kubectlMust(2, ['run', 'slow', '--image=busybox:1.36', `--overrides=${overrides}`, ...command]);
    await cluster.kubectlMust(2, ['wait', 'pod/slow', '--for=condition=Ready', '--timeout=90s'], { timeoutMs: 99_000 });
    await eventually('the pod has written its log', 60_000, async () => {
      const { child, ended } = start(VERSIONS[0] as string, 'logs', 'slow');
      const [bytes] = await Promise.all([countSlowly(child.stdout, Infinity), ended]);
      return bytes === LOG_BYTES;
    });
    const cases = VERSIONS.flatMap((version, at) =>
      Object.entries({
        'exec of 2 MB': exec(version, 2_000_000),
        'exec of 8 MB': exec(version, 8_000_000),
        logs: download(version, LOG_BYTES, 'logs', 'slow'),
        'input of exec': execUpload(version),
        'upload to a port': forwardUpload(version, 9000 + at, '0.0.0.0'),
        'upload to a loopback port': forwardUpload(version, 9100 + at, '127.0.0.1'),
      }).map(([name, done]) =>
        done.then(
          () => [],
          (error: unknown) => [`${version}, ${name}: ${errorText(error)}`],
        ),
      ),
    );
    assert.deepEqual((await Promise.all(cases)).flat(), []);
  });
});
