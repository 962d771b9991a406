/** The response of `/version`. */
import { NEWEST_MINOR, OLDEST_MINOR } from './gates.js';
import { gitVersionOf } from './version.js';

export const versionOf = (minor: number) => ({
  major: '1',
  minor: String(minor),
  emulationMajor: '1',
  emulationMinor: String(minor),
  minCompatibilityMajor: '1',
  minCompatibilityMinor: String(OLDEST_MINOR),
  gitVersion: gitVersionOf(minor),
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '1970-01-01T00:00:00Z',
  goVersion: '',
  compiler: 'node',
  platform: `${process.platform}/${process.arch === 'x64' ? 'amd64' : process.arch}`,
});

/** The version of this build. `/version` has that of the release which the cluster serves. */
export const VERSION = Object.freeze(versionOf(NEWEST_MINOR));
