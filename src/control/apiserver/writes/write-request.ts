/** A write as it travels to the sequencer: plain data and bytes only. */
import type { KubeObject } from '../../../api/object.js';
import type { UserInfo } from '../../../security/authn/user.js';
import type { FieldValidation } from '../../../api/schema/decoded.js';

export type WriteVerb = 'create' | 'update' | 'patch' | 'delete' | 'deletecollection';

export type PatchKind = 'json' | 'merge' | 'strategic' | 'apply';

/** `metav1.DeleteOptions` as far as the server acts on it. */
export interface DeleteParameters {
  readonly gracePeriodSeconds?: number;
  readonly propagationPolicy?: string;
  readonly orphanDependents?: boolean;
  readonly uid?: string;
  readonly resourceVersion?: string;
}

/** What admission webhooks made of a request before it was submitted. */
export interface Admitted {
  /** The object to be stored, whole; absent when they only agreed. */
  readonly object?: KubeObject;
  /**
   * The resourceVersion of each object that was sent to the webhooks, by `namespace/name`; for a new object, key and
   * value are `''`.
   */
  readonly bases: Readonly<Record<string, string>>;
  /**
   * Whether validating webhooks have admitted the write. They are not called for a write that this peer's own state
   * rejects: such a write is submitted for the sequencer to reject, and is stale if it is acceptable there.
   */
  readonly judged: boolean;
}

/** A response of a conversion webhook; `key` identifies the object and version. */
export interface ConvertedObject {
  readonly key: string;
  readonly object: unknown;
}

export interface WriteRequest {
  /** The client request's UUID; the same on every retry. */
  readonly id: string;
  readonly verb: WriteVerb;
  readonly group: string;
  readonly version: string;
  readonly resource: string;
  /** Empty for the object itself. */
  readonly subresource: string;
  /** Empty for cluster-scoped resources. */
  readonly namespace: string;
  /** Empty for create and deletecollection. */
  readonly name: string;
  readonly user: UserInfo;
  /** The Kubernetes user of the component that writes. Requests over HTTP never carry it. */
  readonly actor?: string;
  readonly dryRun: boolean;
  readonly fieldManager: string;
  readonly fieldValidation: FieldValidation;
  /**
   * Set for writes by a component of this cluster: the objects that it creates have no field managers until another
   * client claims fields. Otherwise controllers' pods would double in size for entries that are never read.
   */
  readonly unowned?: boolean;
  /** Server-side apply takes over conflicting fields. */
  readonly force: boolean;
  /** Empty when `object` is given. */
  readonly contentType: string;
  /** The request body as received; or, from components in this process, the parsed value in `object`. */
  readonly body?: Uint8Array;
  readonly object?: unknown;
  readonly patch?: PatchKind;
  /** See `WriteOptions`; requests over HTTP never carry it. */
  readonly reallocate?: boolean;
  /** Why the user may not create an object of this name: for updates and applies that would, when it is absent. */
  readonly creationRefused?: string;
  /** deletecollection goes on after this place (`namespace\\u0000name`), where its last piece ended. */
  readonly collectionAfter?: string;
  /** The asking peer has the collection as of this revision, so the reply may abridge those objects. */
  readonly collectionKnownAt?: number;
  readonly labelSelector?: string;
  readonly fieldSelector?: string;
  /** Deletion options from the query; those of the body win. */
  readonly deletion?: DeleteParameters;
  /** Conversions that the sequencer needs and cannot ask for. */
  readonly conversions?: readonly ConvertedObject[];
  /**
   * Set by the webhook stage only. The write is refused as stale when another state is present than it was based on.
   */
  readonly admitted?: Admitted;
}
