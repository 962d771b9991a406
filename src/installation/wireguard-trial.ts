/** Whether WireGuard works on this machine, found by setting up a device as the agent would. It needs root. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { errorText } from '../base/log.js';
import { systemRandom } from '../base/random.js';
import type { Command } from '../platform/host/command.js';
import { hasWireguard, WireguardDevice } from '../node/network/wireguard/device.js';
import { loadKeyPair } from '../node/network/wireguard/keys.js';

/**
 * Undefined if it works, or is not installed. The device has no address and stays down, and a running agent ignores its
 * name.
 */
export async function wireguardProblem(command: Command): Promise<string | undefined> {
  const directory = await mkdtemp(join(tmpdir(), 'skein-check-'));
  const device = new WireguardDevice(command, 'wireguard', `wgcheck${process.pid}`);
  try {
    if (!(await hasWireguard(command))) return undefined;
    const keyFile = join(directory, 'key');
    const { publicKey } = await loadKeyPair(keyFile, systemRandom);
    await device.create();
    try {
      await device.configure({ publicKey, keyFile, port: 0, keepaliveSeconds: 0, peers: [] }, await device.read());
    } finally {
      await device.remove();
    }
    return undefined;
  } catch (error) {
    return errorText(error);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
