/**
 * Authorizes workers, ahead of the node authorizer. A worker whose Node is gone, or has another key, may do nothing.
 * Otherwise it has the rights of a kubelet, minus those by which it could outlive its removal or attract traffic, plus
 * those for the volumes on its machine. WorkerRestriction limits what it may change in them.
 */
import { TRANSFER_GROUP } from '../../../api/node-calls/method.js';
import type { KubeObject } from '../../../api/object.js';
import { IMAGES, mayUseImagesOf, parseClusterImage } from '../../../api/registry/names.js';
import { COPIES } from '../../../api/storage/claims.js';
import type { VolumeSnapshotContent } from '../../../api/storage/snapshots.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { mountsNfs, takesVolumeCopies, workerIdOf, workerOf } from '../../../api/workers/nodes.js';
import { WORKER_CERTIFICATES_PATH, WORKER_FEED_PATH } from '../../../api/workers/protocol.js';
import {
  ALLOW,
  NO_OPINION,
  type AuthorizationAttributes,
  type AuthorizationDecision,
} from '../../../security/authz/authorizer.js';
import type { WorkerAuthorization } from '../../../security/authz/cluster-authorizer.js';
import { homesOfSnapshot, VOLUME_LEASE_NAMESPACE, volumeOfLease, type Assignments } from './assignments.js';
import { hasObserverOf } from './observed-services.js';
import { WorkerScope, type ScopeSources } from './scope.js';

const deny = (reason: string): AuthorizationDecision => ({ decision: 'deny', reason });
const allowIf = (holds: boolean) => (holds ? ALLOW : NO_OPINION);
const CHANGES = new Set(['update', 'patch']);

/** The Docker Hub's names and the default tag, so that two spellings of an image compare equal. */
function shortImage(image: string): string {
  const name = image.replace(/^(?:(?:index\.)?docker\.io\/)?(?:library\/)?/, '');
  const [path = '', digest] = name.split('@');
  return digest === undefined ? path.replace(/:latest$/, '') : `${path.replace(/:[^:/]{1,128}$/, '')}@${digest}`;
}

function imagesOf({ spec }: Pod): string[] {
  const containers = [
    ...(spec?.containers ?? []),
    ...(spec?.initContainers ?? []),
    ...(spec?.ephemeralContainers ?? []),
  ];
  const volumes = (spec?.volumes ?? []).map(({ image }) => image?.reference);
  return [...containers.map(({ image }) => image), ...volumes].flatMap((image) => image ?? []);
}

export class WorkerAuthorizer implements WorkerAuthorization {
  constructor(readonly sources: ScopeSources & { readonly assignments: Assignments }) {}

  get followed() {
    return this.sources.assignments.followed;
  }

  authorize(attributes: AuthorizationAttributes): AuthorizationDecision {
    const worker = workerOf(attributes.user);
    if (!worker) return NO_OPINION;
    const { name, id } = worker;
    // The feed's handler checks the registration on the newest state, and reports when it is gone.
    if (attributes.path === WORKER_FEED_PATH) return ALLOW;
    const node = this.sources.lookup.get({ group: '', resource: 'nodes', namespace: '', name });
    if (workerIdOf(node) !== id || node?.metadata.deletionTimestamp)
      return deny(`the worker ${name} is not registered: it may have been removed`);
    if (attributes.path !== undefined) return allowIf(attributes.path === WORKER_CERTIFICATES_PATH);
    // A watch would go on after the worker is removed.
    if (attributes.verb === 'watch') return deny('a worker follows its feed');
    // Admission would refuse the write, but a patch is applied before that, and its errors reveal the object's content.
    if (this.isOfAnotherNode(attributes, name)) return deny(`it is not of the worker ${name}`);
    return this.resource(attributes, name);
  }

  private isOfAnotherNode({ group, resource, namespace, name }: AuthorizationAttributes, node: string): boolean {
    if (group !== '' || name === '') return false;
    if (resource === 'nodes') return name !== node;
    const pod = resource === 'pods' ? this.sources.lookup.get({ group, resource, namespace, name }) : undefined;
    return pod !== undefined && (pod as Pod).spec?.nodeName !== node;
  }

  private resource(attributes: AuthorizationAttributes, node: string): AuthorizationDecision {
    const { verb, group, resource, subresource, namespace, name } = attributes;
    const scope = () => new WorkerScope(this.sources, node, this.tenantOf(attributes));
    const isInScope = () => scope().has(attributes, namespace, name);
    const path = subresource === '' ? resource : `${resource}/${subresource}`;
    switch (group === '' ? path : `${path}.${group}`) {
      case 'certificatesigningrequests.certificates.k8s.io':
        return deny('a worker renews its certificates with its peer');
      case 'pods':
        return verb === 'create' ? deny('a worker has no mirror pods') : NO_OPINION;
      case 'nodes':
        if (verb === 'create') return deny('a worker is registered by its join');
        return allowIf(verb === 'delete' && name === node);
      case 'persistentvolumes':
        if (verb === 'get') return allowIf(isInScope() || this.mayGetCopy(node, name));
        return allowIf(verb === 'create' || ((CHANGES.has(verb) || verb === 'delete') && scope().held.has(name)));
      case 'persistentvolumeclaims':
        return allowIf((verb === 'get' || verb === 'update') && isInScope());
      case 'persistentvolumeclaims/status': {
        const claim = this.sources.lookup.get({ group, resource, namespace, name }) as
          PersistentVolumeClaim | undefined;
        return allowIf(CHANGES.has(verb) && scope().held.has(claim?.spec?.volumeName ?? '') && isInScope());
      }
      case 'leases.coordination.k8s.io':
        if (verb === 'create') return ALLOW;
        if (verb === 'get' && this.mayGetCopy(node, volumeOfLease(namespace, name))) return ALLOW;
        return allowIf((verb === 'get' || CHANGES.has(verb)) && namespace === VOLUME_LEASE_NAMESPACE && isInScope());
      case 'volumesnapshots.snapshot.storage.k8s.io':
        return allowIf(verb === 'get' && isInScope());
      case 'volumesnapshotcontents.snapshot.storage.k8s.io':
      case 'volumesnapshotcontents/status.snapshot.storage.k8s.io':
        return allowIf(verb === 'get' ? isInScope() : verb === 'update' && this.keepsSnapshot(attributes, node));
      case `${IMAGES.resource}.${IMAGES.group}`:
        return allowIf(
          verb === 'get' &&
            this.hasImage(
              node,
              (image, from) =>
                parseClusterImage(image)?.repository.namespace === namespace && mayUseImagesOf(from, namespace),
            ),
        );
      case `images.${TRANSFER_GROUP}`:
        // The image server gives a worker only images that every pod may use.
        return allowIf(verb === 'get' && this.hasImage(node, (image) => shortImage(image) === shortImage(name)));
      case `volumes.${TRANSFER_GROUP}`: {
        const { held, sources } = scope();
        return allowIf(held.has(name) || (verb === 'get' && sources.has(name)));
      }
      case `mounts.${TRANSFER_GROUP}`:
        // An NFS client can forge file handles, which the server resolves in the volume's whole file system.
        return allowIf(mountsNfs(this.clusterObject('nodes', node)) && scope().mounted.has(name));
      case `containers.${TRANSFER_GROUP}`:
        return allowIf(verb === 'get' && hasObserverOf(this.sources, node, name));
      case `archives.${TRANSFER_GROUP}`:
      case `announcements.${TRANSFER_GROUP}`:
        return ALLOW;
      default:
        return NO_OPINION;
    }
  }

  /** Returns the only namespace whose pods can give a worker a right to a claim, a volume or its Lease. */
  private tenantOf({ resource, namespace, name }: AuthorizationAttributes): string {
    if (resource === 'persistentvolumeclaims') return namespace;
    const volume = this.clusterObject('persistentvolumes', volumeOfLease(namespace, name) ?? name);
    return (volume as PersistentVolume | undefined)?.spec?.claimRef?.namespace ?? '';
  }

  private clusterObject(resource: string, name: string): KubeObject | undefined {
    return this.sources.lookup.get({ group: '', resource, namespace: '', name });
  }

  /** A worker is listed only after a copy has arrived. For that copy it needs the volume's size and lineage. */
  private mayGetCopy(node: string, volume: string | undefined): boolean {
    if (volume === undefined) return false;
    const isReplicated = this.clusterObject('persistentvolumes', volume)?.metadata.annotations?.[COPIES] !== undefined;
    return isReplicated && takesVolumeCopies(this.clusterObject('nodes', node));
  }

  /** Whether the node has the snapshot, or the volume of which it is to be taken. */
  private keepsSnapshot({ group, resource, name }: AuthorizationAttributes, node: string): boolean {
    const content = this.sources.lookup.get({ group, resource, namespace: '', name }) as
      VolumeSnapshotContent | undefined;
    if (!content) return false;
    const { held } = new WorkerScope(this.sources, node, '');
    return homesOfSnapshot(content).includes(node) || held.has(content.spec.source.volumeHandle ?? '');
  }

  private hasImage(node: string, matches: (image: string, podNamespace: string | undefined) => boolean): boolean {
    return [...this.sources.pods.podsOn(node)].some((pod) =>
      imagesOf(pod as Pod).some((image) => matches(image, pod.metadata.namespace)),
    );
  }
}
