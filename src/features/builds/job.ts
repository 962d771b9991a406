/** What a build is given. */
import type { Readable } from 'node:stream';
import type { Stored } from '../../api/object.js';
import type { BuildRequest } from '../../api/skein/builds.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Client } from '../../client/client.js';
import type { ImageManager } from '../../node/images/image-manager.js';
import type { Kubelet } from '../../node/kubelet/kubelet.js';
import type { Container, Runtime } from '../../node/runtime/runtime.js';

export const WATCH_MS = 250;

export interface BuildDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly client: Pick<Client, 'get' | 'list' | 'delete'>;
  readonly runtime: Pick<Runtime, 'list' | 'saveImage'>;
  readonly images: Pick<ImageManager, 'ensure'>;
  readonly kubelet: Pick<Kubelet, 'findByUid'>;
}

export interface Job {
  readonly request: BuildRequest;
  readonly dockerfile: string;
  /** The archive, without the Dockerfile. */
  readonly context: Readable;
  /** The pod whose network, memory and pull secrets the build gets, and its running container. */
  readonly pod: Stored<Pod>;
  readonly holder: Container;
  /** This node's, such as `linux/amd64`. */
  readonly platform: string;
  /** Aborts when the build is stopped, and after its answer. */
  readonly signal: AbortSignal;
  readonly stop: (reason: string) => void;
  readonly log: (text: string) => void;
}
