/**
 * A machine that has learnt that it is a second instance of a peer or worker stays out until an administrator decides.
 * Otherwise it would take the original's place at that one's next restart.
 */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';

const markerIn = (dataDir: string) => join(dataDir, 'second-instance');

export class SecondInstanceError extends Error {
  readonly code = 'ERR_SECOND_INSTANCE';

  constructor(node: string, dataDir: string) {
    super(
      `another running machine is the node "${node}" with the same identity, so this one is a clone or a restored image of it. ` +
        'To add it as a new machine, run `skein reset` here and join under another name. ' +
        `To use it in place of the other, shut that one down for good and delete ${markerIn(dataDir)}`,
    );
  }
}

export const markSecondInstance = (dataDir: string): Promise<void> => writeFile(markerIn(dataDir), '');

export const isSecondInstance = (dataDir: string): boolean => existsSync(markerIn(dataDir));
