/** The `staging` methods. A call with a `path` is about a directory of the machine, and any other about a volume. */
import type { Clock } from '../../base/clock.js';
import type { NodeHandlers } from '../../client/node-calls/calls.js';
import type { Command } from '../../platform/host/command.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import { HostDirectories } from '../archives/host-directories.js';
import { SPARED_BY_LOAD, VolumeFiller } from '../archives/volume-filler.js';
import { StagedVolumes, type StagedVolumesDeps } from './staged-volumes.js';

export interface StagingDeps extends StagedVolumesDeps {
  readonly clock: Clock;
  readonly command: Command;
}

export function stagingHandlers(deps: StagingDeps): NodeHandlers {
  const filler = new VolumeFiller(deps.command, deps.pool);
  const volumes = new StagedVolumes(deps);
  const directories = new HostDirectories(deps, filler);
  return {
    'staging.room': ({ bytes, isDirectory, old }) => volumes.room(bytes, isDirectory, old),
    'staging.unpack'({ name, path, archiveBytes, volumeBytes: bytes = 0, isDirectory = false }, { data }) {
      const archive = data.iterator({ destroyOnReturn: false }) as Bytes;
      if (path !== undefined) return directories.stage(name, path, archiveBytes, archive);
      return volumes.build(name, { bytes, isDirectory }, (volume) =>
        filler.fill({ name: volume, bytes, archiveBytes, isInUse: false, spared: SPARED_BY_LOAD }, archive),
      );
    },
    'staging.has': ({ name, path }) => (path === undefined ? volumes.has(name) : directories.has(name, path)),
    async 'staging.swap'({ name, path, volume = '' }) {
      if (path === undefined) return { isDone: await volumes.swap(name, volume), notes: [] };
      const notes = await directories.swap(name, path);
      return { isDone: notes !== undefined, notes: notes ?? [] };
    },
    'staging.discard': ({ name, path }) =>
      path === undefined ? volumes.discard(name) : directories.discard(name, path),
  };
}
