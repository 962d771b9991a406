/** The real `wg`, behind a wrapper that refuses files as Ubuntu's AppArmor profile does. AppArmor itself is not involved. */
import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemRandom } from '../../../src/base/random.js';
import { runOrThrow, systemCommand, type Command } from '../../../src/platform/host/command.js';
import { wireguardProblem } from '../../../src/installation/wireguard-trial.js';
import { WireguardDevice } from '../../../src/node/network/wireguard/device.js';
import { loadKeyPair } from '../../../src/node/network/wireguard/keys.js';
import { inNamespace } from './lab.js';

const DENIED = { code: 1, stdout: '', stderr: 'fopen: Permission denied\n' };

describe('a wg that is confined', function () {
  this.timeout(60_000);
  const namespace = `skk${process.pid}`;
  const real = inNamespace(namespace);
  const refusing = (refuses: (args: readonly string[]) => boolean): Command => ({
    run: (program, args, options) =>
      program === 'wg' && refuses(args) ? Promise.resolve(DENIED) : real.run(program, args, options),
  });
  let directory: string | undefined;

  before(async function () {
    if (process.getuid?.() !== 0) this.skip();
    await runOrThrow(systemCommand, 'ip', ['netns', 'add', namespace]);
    directory = await mkdtemp(join(tmpdir(), 'skein-wg-'));
  });
  after(async () => {
    if (directory === undefined) return;
    await systemCommand.run('ip', ['netns', 'del', namespace]);
    await rm(directory, { recursive: true });
  });

  it('gets the key from a copy in its own directory, which is deleted again', async () => {
    const [keyFile, allowed] = [join(directory ?? '', 'key'), join(directory ?? '', 'wireguard')];
    const { publicKey } = await loadKeyPair(keyFile, systemRandom);
    const command = refusing((args) => args.some((arg) => arg.startsWith('/') && !arg.startsWith(`${allowed}/`)));
    const device = new WireguardDevice(command, 'wireguard', namespace, allowed);
    await device.create();
    try {
      await device.configure({ publicKey, keyFile, port: 0, keepaliveSeconds: 0, peers: [] }, await device.read());
      assert.equal(device.state?.publicKey, publicKey);
      assert.deepEqual(await readdir(allowed), []);
    } finally {
      await device.remove();
    }
  });

  it('fails the preflight check if it cannot reach a device at all', async () => {
    assert.equal(await wireguardProblem(real), undefined);
    assert.match((await wireguardProblem(refusing(([verb]) => verb !== '--version'))) ?? '', /Permission denied/);
    assert.doesNotMatch(await runOrThrow(real, 'ip', ['-br', 'link']), /wgcheck/);
  });
});
