/**
 * One WireGuard device: the kernel's, or else a wireguard-go process. That runs in a session of its own, so it outlives
 * the agent, and it exits when its device is deleted.
 */
import type { IpNetwork } from '../../../base/ip-address.js';
import { CommandError, runOrThrow, type Command } from '../../../platform/host/command.js';
import type { Program } from '../../../platform/host/programs.js';
import type { ObservedInterface } from '../model.js';
import { WG_DIRECTORY, withKeyCopy } from './key-copy.js';
import {
  parseDump,
  planInterface,
  planWireguard,
  type ObservedDevice,
  type TunnelKind,
  type WantedDevice,
} from './plan.js';

/** Throws for a program that was killed or timed out: taking that for a lack of WireGuard would turn encryption off. */
async function succeeds(command: Command, program: Program, ...args: string[]): Promise<boolean> {
  try {
    await runOrThrow(command, program, args);
    return true;
  } catch (error) {
    if (isRefusal(error) || (error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}

/** The program ran to its end and failed. */
export const isRefusal = (error: unknown): boolean => error instanceof CommandError && error.result.code > 0;

/** Tries it in a network namespace that ends at once. */
export const kernelHasWireguard = (command: Command): Promise<boolean> =>
  succeeds(command, 'unshare', '--net', 'ip', 'link', 'add', 'wg0', 'type', 'wireguard');

export async function hasWireguard(command: Command): Promise<boolean> {
  if (!(await succeeds(command, 'wg', '--version'))) return false;
  if (await kernelHasWireguard(command)) return true;
  return (await succeeds(command, 'wireguard-go', '--version')) && succeeds(command, 'test', '-c', '/dev/net/tun');
}

export class WireguardDevice {
  /** The device as it was last read; undefined while there is none. */
  state: ObservedDevice | undefined;

  constructor(
    private readonly command: Command,
    readonly kind: TunnelKind,
    readonly name: string,
    private readonly wgDirectory = WG_DIRECTORY,
  ) {}

  /** Creates the device if it is not among `links`, and reads its state. */
  async ensure(links: readonly ObservedInterface[], podCIDR: IpNetwork, mtu: number): Promise<ObservedDevice> {
    const { command, kind, name } = this;
    const link = links.find((one) => one.name === name);
    if (!link) await this.create();
    const lines = planInterface({ kind, name, mtu }, podCIDR, link);
    if (lines.length > 0) await runOrThrow(command, 'ip', ['-batch', '-'], { input: `${lines.join('\n')}\n` });
    try {
      return await this.read();
    } catch (error) {
      // A wireguard-go that hangs, or whose control socket was deleted, is replaced at the next attempt.
      if (error instanceof CommandError) await this.remove();
      throw error;
    }
  }

  /** Call this after {@link ensure}. */
  async configure(wanted: WantedDevice, observed: ObservedDevice): Promise<void> {
    const args = planWireguard(wanted, observed);
    if (args.length === 0) return;
    const set = (all: readonly string[]) => runOrThrow(this.command, 'wg', ['set', this.name, ...all]);
    try {
      await set(args);
    } catch (error) {
      if (!isRefusal(error) || observed.publicKey === wanted.publicKey) throw error;
      const key = { keyFile: wanted.keyFile, directory: this.wgDirectory, device: this.name };
      await withKeyCopy(key, (keyFile) => set(planWireguard({ ...wanted, keyFile }, observed)));
    }
    await this.read();
  }

  async read(): Promise<ObservedDevice> {
    this.state = parseDump(await runOrThrow(this.command, 'wg', ['show', this.name, 'dump']));
    return this.state;
  }

  async remove(): Promise<void> {
    this.state = undefined;
    await this.command.run('ip', ['link', 'del', this.name]);
  }

  async create(): Promise<void> {
    const { command, name } = this;
    this.state = undefined;
    if (await succeeds(command, 'ip', 'link', 'add', name, 'type', 'wireguard')) return;
    // The program returns once the device and the control socket exist. These variables would keep it, or its output,
    // attached to us.
    await runOrThrow(command, 'env', [
      '-C',
      '/',
      '-u',
      'LOG_LEVEL',
      '-u',
      'WG_PROCESS_FOREGROUND',
      'setsid',
      '-w',
      'wireguard-go',
      name,
    ]);
  }
}
