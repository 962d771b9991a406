/** The {@link Machine} with the real operating system below it. */
import { existsSync } from 'node:fs';
import { parseRebootWindow } from '../../api/skein/reboot-window.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { readMachineInstance } from '../../platform/host/machine-instance.js';
import { createHost, readCgroups, type HostSettings } from './host.js';
import { Machine, type MachineDeps } from './machine.js';

export interface RebootSettings extends HostSettings {
  readonly rebootWindow?: string | undefined;
  readonly rebootAllowDowntime: boolean;
}

export async function thisMachine(deps: Omit<MachineDeps, 'host'>, settings: RebootSettings, nodeName: string) {
  const window = settings.rebootWindow === undefined ? undefined : parseRebootWindow(settings.rebootWindow);
  if (typeof window === 'string') throw new Error(`rebootWindow ${window}`);
  const system = { command: launchedCommand, instance: readMachineInstance(), cgroups: await readCgroups() };
  const host = createHost(
    { clock: deps.clock, ...system, isDebianFamily: existsSync('/etc/debian_version') },
    settings,
  );
  return new Machine({ ...deps, host }, { nodeName, window, allowDowntime: settings.rebootAllowDowntime });
}
