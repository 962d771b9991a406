/** The translation's inputs besides the project's files: the command line, and the cluster's state. */
import type { CopyRecord } from '../../api/backups/copy-record.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { ImageReport } from '../../api/skein/image-settings.js';
import type { Node, PersistentVolumeClaim, Pod } from '../../api/types/core-v1.js';
import type { DataNames } from './data-names.js';
import type { Exposure } from './exposure.js';

export interface KnownImage extends ImageReport {
  /** The image reference as written in the service. */
  readonly reference: string;
  /**
   * `id` is a registry's digest, and pods name that: they keep this image when the tag moves, and a rollback returns to
   * it.
   */
  readonly isPinned: boolean;
}

/** Where a service with paths of a machine was put. It is remembered beyond `down`, as the data is. */
export interface Home {
  /** The name in the file, or that of its objects if the home was read from its pods. */
  readonly service: string;
  readonly paths: readonly string[];
  readonly nodes: readonly string[];
}

export interface Machines {
  /** The best one for a new service first. Undefined for a user who may not list them. */
  readonly nodes: readonly Stored<Node>[] | undefined;
  /** The machine on which the command runs, if it is one of these nodes, with all its addresses. */
  readonly own?: { readonly node: Stored<Node>; readonly addresses: readonly string[] } | undefined;
  /** The project's pods. */
  readonly pods: readonly Stored<Pod>[];
  readonly homes: readonly Home[];
  /** The ConfigMap that has the homes. */
  readonly record?: Stored | undefined;
}

export interface TranslateOptions {
  readonly namespace: string;
  /** If absent, that of a new project. */
  readonly exposure?: Exposure | undefined;
  /** Present if the project was restored under a new name. */
  readonly copy?: CopyRecord | undefined;
  readonly storageClass?: string | undefined;
  /**
   * Pushed images by the service that builds them. Without one, a service names its image's tag in the cluster's
   * registry.
   */
  readonly images?: ReadonlyMap<string, string> | undefined;
  /** The known images by service. A service that is missing gets a warning. */
  readonly knownImages?: ReadonlyMap<string, KnownImage> | undefined;
  /** The project's objects in the cluster. */
  readonly existing?: readonly KubeObject[] | undefined;
  /** Claims that the project already has in the cluster. */
  readonly claims?: readonly PersistentVolumeClaim[] | undefined;
  /** The claims of other projects. Absent if they are unknown. */
  readonly foreignClaims?: readonly PersistentVolumeClaim[] | undefined;
  /** If absent, no service is tied to a machine. */
  readonly machines?: Machines | undefined;
  /** If absent, Secrets are numbered, and mutable. */
  readonly dataNames?: DataNames | undefined;
  /** Project directories that a service can write to become volumes although they have files. */
  readonly importsDirectories?: boolean;
  /** The objects are printed as manifests, perhaps for another Kubernetes, so they show commands and labels. */
  readonly isExported?: boolean;
  readonly isDryRun?: boolean;
  /** `run` starts only this service and those that it depends on, so the others need no variables for their secrets. */
  readonly oneOff?: string;
}
