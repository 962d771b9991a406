/** The flags that choose where a project's images are built. */
import type { Command } from 'commander';

export interface BuildFlags {
  readonly buildOn?: string;
  readonly buildMemory?: string;
  readonly buildDisk?: string;
  readonly buildTimeout?: string;
  /** Those of `skein build`, for all services. */
  readonly again?: {
    readonly noCache: boolean;
    readonly pull: boolean;
    readonly push: boolean;
    readonly variables: readonly (readonly [name: string, value: string])[];
    readonly ssh: readonly string[];
  };
  /** `--build` was given, which in Docker Compose replaces the image of `build --build-arg`. */
  readonly build?: boolean | undefined;
}

export const addBuildOptions = (command: Command): Command =>
  command
    .option('--build-on <node>', 'Build on this node (default: with your Docker, or else on the node you were granted)')
    .option('--build-memory <size>', 'Memory of a build on a node (default: 2Gi)')
    .option('--build-disk <size>', 'Disk space of a build on a node (default: 10Gi)')
    .option('--build-timeout <duration>', 'Time of a build on a node (default: 30m)');
