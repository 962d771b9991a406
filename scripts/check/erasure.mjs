// Volume data is erased only by the trash (ADR 47). Any other call that destroys something in a pool is listed here with
// the reason why no data is lost. A new one fails the check until it goes through the trash or is added.
import { readFileSync } from 'node:fs';

const TRASH = 'src/volumes/trash/';

const ERASING = [
  /\bpool\.remove\(/,
  /\b(?:eraseSubvolume|eraseDirectory|eraseVolume|subvolumes\.erase)\(/,
  /'subvolume',\s*'delete'/,
  /\b(?:snapshots|snapshots\(\)\))\.(?:forget|forgetAll|remove)\(/,
];

/** By file: the number of such calls, and what they erase. */
const ALLOWED = {
  'src/volumes/pool/btrfs-pool.ts': [5, 'what a crash left half made or half erased, and `remove` itself'],
  'src/volumes/pool/directory-pool.ts': [1, '`remove` itself'],
  'src/volumes/pool/machine-pool.ts': [2, 'what the trash had begun to erase'],
  'src/volumes/pool/scrub-disk.ts': [1, 'a temporary snapshot'],
  'src/volumes/local/provisioner.ts': [1, 'a volume without files and without a PersistentVolume'],
  'src/volumes/replicated/replica-disk.ts': [2, 'data that a snapshot on this node or the trash also has'],
  'src/volumes/replicated/replicated-volumes.ts': [2, 'temporary snapshots, and older ones of data in the trash'],
  'src/volumes/replicated/archive-data.ts': [2, 'temporary snapshots'],
  'src/volumes/points/pool-point-disk.ts': [3, 'temporary snapshots, and points, which are never the only data'],
  'src/volumes/journal/replays.ts': [1, 'temporary snapshots, which their logs can make again'],
  'src/volumes/snapshots/held-instants.ts': [1, 'temporary snapshots'],
  'src/volumes/snapshots/user-snapshots.ts': [2, 'temporary snapshots, and older ones of data in the trash'],
  'src/volumes/replicated/snapshots.ts': [1, 'incomplete transfers, and snapshots that newer ones continue'],
  'src/volumes/replicated/outgoing-clones.ts': [1, 'temporary snapshots'],
  'src/volumes/subvolumes/subvolumes.ts': [1, '`erase` itself'],
  'src/features/federation/volumes/copy-store.ts': [1, 'incomplete transfers, and snapshots that newer ones continue'],
  'src/installation/data-directory.ts': [1, 'the whole data directory, which an administrator has confirmed'],
};

function callsIn(file) {
  const code = readFileSync(file, 'utf8').replace(/^\s*(?:\/\/|\/?\*|export (?:async )?function ).*$/gm, '');
  return ERASING.reduce((count, pattern) => count + code.split(pattern).length - 1, 0);
}

export function checkErasure(files) {
  return files.flatMap((file) => {
    if (file.startsWith(TRASH)) return [];
    const [found, [allowed] = [0]] = [callsIn(file), ALLOWED[file]];
    if (found <= allowed) return [];
    return [
      `${file}: ${found} calls erase volume data and ${allowed} may: use the Trash, or see scripts/check/erasure.mjs`,
    ];
  });
}
