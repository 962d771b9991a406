/**
 * A machine's containers and files as one process of it sees them. They outlive the process: whatever it calls reaches
 * them at once, but answers and events come back through the process's own clock, so a process that was killed never
 * goes on, and one that is frozen goes on when it thaws.
 */
import type { Clock } from '../../src/base/clock.js';
import type { Stored } from '../../src/api/object.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import type { Runtime, RuntimeEvent } from '../../src/node/runtime/runtime.js';
import type { DownwardFacts } from '../../src/volumes/mounts/downward.js';
import { payloadOf } from '../../src/volumes/mounts/payloads.js';
import type { MountedVolume, PodFiles, PodVolumesDeps, SubPathMount } from '../../src/volumes/mounts/pod-volumes.js';
import { VolumeError } from '../../src/volumes/volume-error.js';

/** The runtime behind the clock of one process. Streams (logs, exec) are handed through as they are. */
export const runtimeOn = (runtime: Runtime, clock: Clock): Runtime => onClock(runtime, clock);

/** Anything of a machine as one process of it sees it. */
export function onClock<T extends object>(part: T, clock: Clock): T {
  const answered = async <T>(answer: Promise<T>): Promise<T> => {
    try {
      return await answer;
    } finally {
      await clock.sleep(0);
    }
  };
  return new Proxy(part, {
    get(target, property) {
      if (property === 'onEvent') {
        return (listener: (event: RuntimeEvent) => void) =>
          (target as unknown as Runtime).onEvent((event) => clock.timer(0, () => listener(event)));
      }
      const member: unknown = Reflect.get(target, property);
      if (typeof member !== 'function') return member;
      return (...args: unknown[]): unknown => {
        const result: unknown = Reflect.apply(member, target, args);
        return result instanceof Promise ? answered(result) : result;
      };
    },
  });
}

/** Files of pods in memory, by pod and name. */
export type FileTable = Map<string, Map<string, string>>;

/**
 * Pods' files without a disk. Volumes made of API objects wait for these objects and fail as on a disk; of service
 * account tokens only the place is there, since signing them takes a time that no simulated clock knows.
 */
export class SimFiles implements PodFiles {
  constructor(
    private readonly files: FileTable,
    private readonly sources: PodVolumesDeps,
  ) {}

  async mount(pod: Stored<Pod>, facts: DownwardFacts): Promise<ReadonlyMap<string, MountedVolume>> {
    const { objects } = this.sources;
    const tokens = { token: () => Promise.resolve('a token') };
    const present = () => Promise.resolve(undefined);
    const mounted = new Map<string, MountedVolume>();
    for (const volume of pod.spec?.volumes ?? []) {
      try {
        if (this.sources.claims && (volume.persistentVolumeClaim || volume.ephemeral)) {
          mounted.set(volume.name, await this.sources.claims.mount(pod, volume, ''));
          continue;
        }
        const payload = await payloadOf(volume, { pod, objects, facts, tokens, present });
        const path = `/pods/${pod.metadata.uid ?? ''}/volumes/${volume.name}`;
        mounted.set(volume.name, { path, readOnly: payload !== undefined });
      } catch (error) {
        const text = error instanceof Error ? error.message : String(error);
        throw new VolumeError(`MountVolume.SetUp failed for volume "${volume.name}" : ${text}`, { cause: error });
      }
    }
    return mounted;
  }

  endedAtMs(pod: Stored<Pod>): Promise<number> {
    return this.sources.claims?.endedAtMs(pod) ?? Promise.resolve(0);
  }

  subPath(_uid: string, { volumePath, subPath }: SubPathMount): Promise<string> {
    return Promise.resolve(`${volumePath}/${subPath}`);
  }

  write(uid: string, file: string, text: string): Promise<string> {
    const present = this.files.get(uid) ?? new Map<string, string>();
    this.files.set(uid, present);
    present.set(file, text);
    return Promise.resolve(`/pods/${uid}/${file}`);
  }

  read(uid: string, file: string): Promise<string> {
    return Promise.resolve(this.files.get(uid)?.get(file) ?? '');
  }

  readEnd(path: string, bytes: number): Promise<string> {
    const [, , uid = '', ...file] = path.split('/');
    return Promise.resolve(this.files.get(uid)?.get(file.join('/'))?.slice(-bytes) ?? '');
  }

  free(): Promise<void> {
    return Promise.resolve();
  }

  releaseClaims(): Promise<void> {
    return Promise.resolve();
  }

  clean(uid: string): Promise<void> {
    this.files.delete(uid);
    return Promise.resolve();
  }

  known(): Promise<string[]> {
    return Promise.resolve([...this.files.keys()]);
  }
}
