/**
 * Where an installation keeps what. Builds lie side by side, and one link says which of them runs:
 *
 * ```
 * /opt/skein/builds/1.2.3-1a2b3c4d/   program (and its Node.js)
 * /opt/skein/current                  -> builds/1.2.3-1a2b3c4d
 * /opt/skein/start                    what the unit starts: see trial.ts
 * /opt/skein/before.json              what the machine was like, for `skein uninstall`
 * ```
 */
export const HOME = '/opt/skein';
export const BUILDS = `${HOME}/builds`;
export const CURRENT = `${HOME}/current`;
export const START = `${HOME}/start`;
export const ORIGINAL_STATE = `${HOME}/before.json`;
export const CONFIG_DIR = '/etc/skein';
export const CONFIG = `${CONFIG_DIR}/config.yaml`;
export const JOIN_TOKEN = `${CONFIG_DIR}/join-token`;
export const UNIT_NAME = 'skein.service';
export const UNIT = `/etc/systemd/system/${UNIT_NAME}`;
export const COMMAND = '/usr/local/bin/skein';
/** systemd-networkd takes away routes and rules that it did not make, by default. */
export const NETWORKD = '/etc/systemd/networkd.conf.d/skein.conf';

/**
 * What to type after `sudo`. Its PATH lacks the directory of {@link COMMAND} on RHEL, and wherever this process's PATH
 * does.
 */
export function commandForSudo(machine: {
  readonly path: string;
  readonly isEnterpriseLinux: boolean;
  /** The Debian package, or npm with the system's prefix, has put one there. */
  readonly hasCommandInUsrBin: boolean;
}): string {
  const isFound = machine.path.split(':').includes('/usr/local/bin') && !machine.isEnterpriseLinux;
  return isFound || machine.hasCommandInUsrBin ? 'skein' : COMMAND;
}
