/**
 * A machine may be switched to another container runtime. Whatever the former one still runs is stopped first: nothing
 * would manage it, and it may write to the volumes of pods that start now.
 */
import { mkdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Runtime } from './runtime.js';
import { endPods } from './leftover-pods.js';

const NAMES = ['docker', 'containerd', 'cri', 'process', 'fake'] as const;
type Name = (typeof NAMES)[number];

const FILE = 'name';

export function leaveFormerRuntime(
  directory: string,
  present: Name,
  make: (name: Name) => Runtime | Promise<Runtime>,
  log: Logger,
): Service {
  return {
    name: 'former-runtime',
    start: async () => {
      const former = await formerIn(directory);
      if (former !== undefined && former !== present) {
        log.info('stopping the pods of the previous container runtime', { runtime: former });
        try {
          await endPods(await make(former));
        } catch (error) {
          // The next start retries.
          log.warn('pods of the former runtime may still run', { runtime: former, error: errorText(error) });
          return;
        }
      }
      if (former === present) return;
      await mkdir(directory, { recursive: true });
      await writeFile(join(directory, FILE), present, { flush: true });
    },
    stop: () => Promise.resolve(),
  };
}

/** Before the name was recorded, the runtime was Docker or one meant for testing. */
async function formerIn(directory: string): Promise<Name | undefined> {
  const name = await readFile(join(directory, FILE), 'utf8').catch(() => undefined);
  // A power cut can leave the file empty.
  if (name !== undefined) return NAMES.find((one) => one === name);
  const has = (entry: string) =>
    stat(join(directory, entry)).then(
      () => true,
      () => false,
    );
  if (await has('states')) return 'process';
  return (await has('sandboxes')) ? 'docker' : undefined;
}
