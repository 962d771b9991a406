/**
 * A project's objects in the cluster. Only what carries the project's label, and has no owner, is ever changed or
 * deleted.
 */
import type { Clock } from '../../base/clock.js';
import { concurrently } from '../../base/concurrently.js';
import { ApiError, isAlreadyExists, isConflict, isForbidden, isNotFound } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import * as resources from '../../api/resource.js';
import { dataRequest, type DataAction, type NamespacePoints } from '../../api/storage/points.js';
import type { Event, Node, PersistentVolumeClaim, Pod, Secret } from '../../api/types/core-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { pathOf, type HttpClient } from '../../client/http-client.js';
import { isUnreachable } from '../../client/http-connection.js';
import { KINDS, resourceOf, WORKLOADS } from '../translate/kinds.js';
import { objectName, PROJECT_ANNOTATION, PROJECT_LABEL } from '../translate/names.js';
import { EAGERLY, poll } from '../../base/poll.js';
import { printable } from '../../base/printable.js';
import { DeployError } from './environment.js';
import { copyImages } from './images/image-copies.js';
import { MAX_OPERATION_BYTES, PROJECTS_PATH, type OperationCall } from '../../api/skein/projects.js';
import { isInService } from '../../api/skein/scheduled-jobs.js';

/** Requests that do not depend on each other. */
export const AT_ONCE = 16;
const FIELD_MANAGER = 'skein-up';
/** Long enough for the cluster to elect a new sequencer. */
const RETRY = { attempts: 30, pauseMs: 1_000 };

export const isWorkload = (object: KubeObject): boolean =>
  WORKLOADS.some((one) => one.kind === object.kind) && !isInService(object);
type ClaimOf<T> = T extends Stored ? Stored<PersistentVolumeClaim> : PersistentVolumeClaim;
export const isClaim = <T extends KubeObject>(object: T): object is T & ClaimOf<T> =>
  object.kind === 'PersistentVolumeClaim';

/** A claim of no project that was made from the trash, a snapshot or a backup. Files that name it take it over. */
export const isRestored = (object: KubeObject): boolean =>
  isClaim(object) &&
  (object.spec?.dataSourceRef ?? object.spec?.dataSource) !== undefined &&
  !object.metadata.labels?.[PROJECT_LABEL] &&
  !object.metadata.ownerReferences?.length;

const isUnknownPath = (error: unknown) =>
  error instanceof ApiError && (error.code === 404 || (error.code === 403 && !error.details?.kind));

export class ProjectClient {
  private readonly labelSelector: string;
  private hasAnswered = false;
  hasWritten = false;

  constructor(
    private readonly client: HttpClient,
    private readonly clock: Clock,
    readonly project: string,
    readonly namespace: string,
    private readonly beforeWrite?: () => Promise<void>,
  ) {
    this.labelSelector = `${PROJECT_LABEL}=${objectName(project)}`;
  }

  /** The same project in another namespace. */
  inNamespace(namespace: string): ProjectClient {
    return new ProjectClient(this.client, this.clock, this.project, namespace, this.beforeWrite);
  }

  copyImagesTo(namespace: string, images: readonly string[]): Promise<void> {
    return this.written(() => copyImages(this.client.connection, images, this.namespace, namespace));
  }

  /** All of a kind in the namespace, whoever made them. */
  async everyOf<T extends KubeObject>(kind: resources.ResourceRef<T>): Promise<readonly Stored<T>[]> {
    return (await this.retried(() => this.client.list<T>(kind, { namespace: this.namespace }))).items;
  }

  /** Undefined for a peer of a release without points, which knows no rule that allows the path either. */
  points(withSizes = false): Promise<NamespacePoints | undefined> {
    const list = () =>
      this.client.connection.json<NamespacePoints>(dataRequest(this.namespace, 'points', { withSizes }));
    return this.retried(list).catch(unless(isUnknownPath));
  }

  /** Every call can be repeated. */
  operation<T>(call: OperationCall, body: object = {}): Promise<T> {
    const path = [PROJECTS_PATH, ...[this.namespace, this.project].map(encodeURIComponent), call].join('/');
    const request = { method: 'POST', path, body: JSON.stringify(body) };
    if (Buffer.byteLength(request.body) > MAX_OPERATION_BYTES) throw new DeployError('the project is too large');
    const send = () => this.client.connection.json<T>(request);
    return (call === 'submit' ? this.written(send) : this.retried(send)).catch((cause: unknown) => {
      if (!(cause instanceof ApiError) || cause.code !== 404 || cause.details?.kind) throw cause;
      throw new DeployError('the cluster is not upgraded to the release of this command yet', { cause });
    });
  }

  /** Every action can be repeated. */
  data<T>(action: DataAction, body: object): Promise<T> {
    return this.written(() => this.client.connection.json<T>(dataRequest(this.namespace, action, body)));
  }

  /**
   * Returns the objects in an order in which they can be deleted. Throws if another project in the namespace has the
   * same label.
   */
  async objects(kinds = KINDS): Promise<Stored[]> {
    const lists = await Promise.all(kinds.map((kind) => this.list<KubeObject>(kind)));
    const objects = lists.flat().filter(({ metadata }) => !metadata.ownerReferences?.length);
    for (const { metadata } of objects) {
      const owner = metadata.annotations?.[PROJECT_ANNOTATION] ?? this.project;
      if (owner === this.project) continue;
      throw new DeployError(
        printable(
          `the namespace ${this.namespace} has the project ${owner}, whose objects have the same names as those of ${this.project}; ` +
            'choose another name with -p or another namespace with -n',
        ),
      );
    }
    return objects;
  }

  /** The objects whose status changes during a rollout. */
  running(): Promise<Stored[]> {
    return this.objects([...WORKLOADS, resources.SERVICES, resources.PERSISTENTVOLUMECLAIMS]);
  }

  async workloads(): Promise<Stored[]> {
    return (await this.objects(WORKLOADS)).filter(isWorkload);
  }

  pods(): Promise<readonly Stored<Pod>[]> {
    return this.list(resources.PODS);
  }

  async restoredClaims(): Promise<PersistentVolumeClaim[]> {
    const options = { namespace: this.namespace, labelSelector: `!${PROJECT_LABEL}` };
    const list = () => this.client.list(resources.PERSISTENTVOLUMECLAIMS, options);
    return (await this.retried(list)).items.filter(isRestored);
  }

  /** Secrets in the namespace, whoever made them. */
  async secrets(labelSelector: string): Promise<readonly Stored<Secret>[]> {
    const options = { namespace: this.namespace, labelSelector };
    return (await this.retried(() => this.client.list(resources.SECRETS, options))).items;
  }

  /** NetworkPolicies in the namespace, whoever made them. */
  async policies(labelSelector: string): Promise<readonly Stored<NetworkPolicy>[]> {
    const options = { namespace: this.namespace, labelSelector };
    return (await this.retried(() => this.client.list(resources.NETWORKPOLICIES, options))).items;
  }

  /** A merge patch. Its fields belong to another manager, so the next `up` keeps them. */
  patch(object: KubeObject, patch: object, resource = resourceOf(object)): Promise<KubeObject> {
    const { name = '' } = object.metadata;
    return this.written(() => this.client.patch(resource, this.namespace, name, 'merge', patch));
  }

  /** Undefined for a user who may not list them. */
  nodes(): Promise<readonly Stored<Node>[] | undefined> {
    return this.client.list(resources.NODES).then(
      ({ items }) => items,
      (error: unknown) => (isForbidden(error) ? undefined : Promise.reject(error as Error)),
    );
  }

  /** The claims of the projects in other namespaces. Undefined for a user who may not list them. */
  async foreignClaims(): Promise<readonly PersistentVolumeClaim[] | undefined> {
    const list = () => this.client.list(resources.PERSISTENTVOLUMECLAIMS, { labelSelector: PROJECT_LABEL });
    const all = await this.retried(list).catch(unless(isForbidden));
    return all?.items.filter(({ metadata }) => metadata.namespace !== this.namespace);
  }

  async warnings(): Promise<readonly Event[]> {
    const options = { namespace: this.namespace, fieldSelector: 'type=Warning' };
    return (await this.retried(() => this.client.list(resources.EVENTS, options))).items;
  }

  /** Empty when there is none to be had. */
  async logTail(pod: string, container: string, previous: boolean): Promise<string> {
    const request = {
      path: pathOf(resources.PODS, this.namespace, pod, 'log'),
      query: { container, tailLines: 10, limitBytes: 4096, previous },
    };
    try {
      return Buffer.concat((await (await this.client.connection.stream(request)).toArray()) as Buffer[]).toString();
    } catch (error) {
      if (error instanceof ApiError) return '';
      throw error;
    }
  }

  /** A user who may not read the namespace is assumed to work in one that was created for them. */
  async hasNamespace(): Promise<boolean> {
    try {
      await this.client.get(resources.NAMESPACES, '', this.namespace);
      return true;
    } catch (error) {
      if (isNotFound(error) || isForbidden(error)) return isForbidden(error);
      throw error;
    }
  }

  /** All namespaces, or the project's own if the user may read no more. */
  async namespaces(): Promise<readonly Stored[]> {
    const all = await this.retried(() => this.client.list(resources.NAMESPACES)).catch(unless(isForbidden));
    if (all) return all.items;
    const own = this.retried(() => this.client.get(resources.NAMESPACES, '', this.namespace));
    return [(await own.catch(unless((error) => isForbidden(error) || isNotFound(error)))) ?? []].flat();
  }

  async mayLabelNamespaces(): Promise<boolean> {
    const apiVersion = 'authorization.k8s.io/v1';
    const spec = { resourceAttributes: { verb: 'patch', resource: resources.NAMESPACES.resource } };
    const request = {
      method: 'POST',
      path: `/apis/${apiVersion}/selfsubjectaccessreviews`,
      contentType: 'application/json',
      body: JSON.stringify({ apiVersion, kind: 'SelfSubjectAccessReview', spec }),
    };
    const review = this.retried(() => this.client.connection.json<{ status?: { allowed?: boolean } }>(request));
    return (await review.catch(unless(isForbidden)))?.status?.allowed === true;
  }

  async labelNamespace(labels: Readonly<Record<string, string>>): Promise<void> {
    await this.retried(() =>
      this.client.patch(resources.NAMESPACES, '', this.namespace, 'merge', { metadata: { labels } }),
    );
  }

  async createNamespace(): Promise<void> {
    const create = () => this.client.create(resources.NAMESPACES, namespaceObject(this.namespace));
    await this.written(create).catch(unless(isAlreadyExists));
  }

  /** Whoever made it. */
  find(object: KubeObject): Promise<Stored | undefined> {
    const get = () => this.client.get(resourceOf(object), this.namespace, object.metadata.name ?? '');
    return this.retried(get).catch(unless(isNotFound));
  }

  /** Server-side apply; resolves with the object as it is then, or would be. */
  apply(object: KubeObject, isDryRun = false): Promise<Stored> {
    return this.written(() =>
      this.client.connection.json<Stored>({
        method: 'PATCH',
        path: pathOf(resourceOf(object), this.namespace, object.metadata.name),
        query: {
          fieldManager: FIELD_MANAGER,
          force: true,
          fieldValidation: 'Strict',
          dryRun: isDryRun ? 'All' : undefined,
        },
        contentType: 'application/apply-patch+yaml',
        body: JSON.stringify(object),
      }),
    );
  }

  /**
   * Has the server validate an object as a new one of `namespace`. Names are checked last, so one that is taken has
   * passed.
   */
  async validate(object: KubeObject, namespace: string): Promise<void> {
    const request = {
      method: 'POST',
      path: pathOf(resourceOf(object), namespace),
      query: { fieldManager: FIELD_MANAGER, fieldValidation: 'Strict', dryRun: 'All' },
      contentType: 'application/json',
      body: JSON.stringify({ ...object, metadata: { ...object.metadata, namespace } }),
    };
    await this.retried(() => this.client.connection.request(request)).catch(unless(isAlreadyExists));
  }

  /** Undefined for a user who may not create such an object here. */
  create(object: KubeObject): Promise<KubeObject | undefined> {
    return this.createOrFind(object).catch(unless(isForbidden));
  }

  /** Resolves with the object that has the name then, whoever made it. */
  createOrFind(object: KubeObject): Promise<Stored | undefined> {
    const created = this.written(() => this.client.create(resourceOf(object), object));
    // An earlier try may have been carried out.
    return created.catch((error: unknown) =>
      isAlreadyExists(error) ? this.find(object) : Promise.reject(error as Error),
    );
  }

  /** Does not wait, and gives a pod no time to stop. False if the object has changed since it was read. */
  async discard(object: Stored, unlessChanged = false): Promise<boolean> {
    const { name, uid, resourceVersion } = object.metadata;
    const options = { preconditions: unlessChanged ? { uid, resourceVersion } : { uid }, gracePeriodSeconds: 0 };
    try {
      await this.written(() => this.client.delete(resourceOf(object), this.namespace, name, options));
    } catch (error) {
      if (isConflict(error)) return false;
      if (!isNotFound(error)) throw error;
    }
    return true;
  }

  /** Deletes exactly these objects, not later ones of the same name, and waits until they and their pods are gone. */
  async remove(objects: readonly Stored[], timeoutMs: number): Promise<void> {
    await concurrently(objects, AT_ONCE, async (object) => {
      const { name, uid } = object.metadata;
      const options = {
        preconditions: { uid },
        propagationPolicy: isWorkload(object) ? 'Foreground' : 'Background',
      } as const;
      await this.written(() => this.client.delete(resourceOf(object), this.namespace, name, options)).catch(
        unless((error) => isNotFound(error) || isConflict(error)),
      );
    });
    const left = new Set(objects);
    await poll(this.clock, EAGERLY, timeoutMs, async (isLate) => {
      for (const object of left) {
        if ((await this.find(object))?.metadata.uid !== object.metadata.uid) left.delete(object);
        else if (isLate())
          throw new DeployError(`timed out while ${object.kind} ${object.metadata.name} is being deleted`);
        else return undefined;
      }
      return true;
    });
  }

  private async list<T extends KubeObject>(kind: resources.ResourceRef<T>): Promise<readonly Stored<T>[]> {
    const { namespace, labelSelector } = this;
    return (await this.retried(() => this.client.list<T>(kind, { namespace, labelSelector }))).items;
  }

  private written<T>(request: () => Promise<T>): Promise<T> {
    return this.retried(async () => {
      await this.beforeWrite?.();
      this.hasWritten = true;
      return request();
    });
  }

  /** A server that never answered is an error at once; one that stops answering during a rollout is waited for. */
  private async retried<T>(request: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        const result = await request();
        this.hasAnswered = true;
        return result;
      } catch (error) {
        const isPassing = isUnreachable(error) || (error instanceof ApiError && [429, 503, 504].includes(error.code));
        if (!isPassing || !this.hasAnswered || attempt === RETRY.attempts) throw error;
        await this.clock.sleep(RETRY.pauseMs);
      }
    }
  }
}

export const namespaceObject = (name: string, labels?: Record<string, string>): KubeObject => ({
  apiVersion: 'v1',
  kind: 'Namespace',
  metadata: { name, ...(labels && { labels }) },
});

export const unless =
  (isExpected: (error: unknown) => boolean) =>
  (error: unknown): undefined => {
    if (!isExpected(error)) throw error;
    return undefined;
  };
