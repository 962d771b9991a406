/** The response of `/version`. */
import { SERVED_MINOR } from './gates.js';

const PATCH = 4;

export const VERSION = Object.freeze({
  major: '1',
  minor: String(SERVED_MINOR),
  emulationMajor: '1',
  emulationMinor: String(SERVED_MINOR),
  minCompatibilityMajor: '1',
  minCompatibilityMinor: '32',
  gitVersion: `v1.${SERVED_MINOR}.${PATCH}+skein`,
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '1970-01-01T00:00:00Z',
  goVersion: '',
  compiler: 'node',
  platform: `${process.platform}/${process.arch === 'x64' ? 'amd64' : process.arch}`,
});
