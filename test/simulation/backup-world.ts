/** Claims, machines and a restic repository around the real backup controllers, for backup-histories.test.ts. */
import assert from 'node:assert/strict';
import {
  backupsIn,
  manifestTags,
  partTags,
  volumeFile,
  type Manifest,
  type ResticSnapshot,
} from '../../src/api/backups/catalog.js';
import type { StoredObject } from '../../src/api/backups/contents.js';
import { BackupError } from '../../src/api/backups/resources.js';
import type { KubeObject } from '../../src/api/object.js';
import {
  LEASES,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  type ResourceRef,
} from '../../src/api/resource.js';
import { ANNOTATION, COPIES, SKEIN_DRIVER, writeLeaseName } from '../../src/api/storage/claims.js';
import type { Lease } from '../../src/api/types/coordination-v1.js';
import type { BackupActions, OpenTarget, VolumeJob } from '../../src/features/backups/controllers/actions.js';
import { copyToSave } from '../../src/volumes/archives/final-copy.js';
import { FINAL_SNAPSHOT, LAST_HOLDER } from '../../src/volumes/replicated/lease-plan.js';
import type { Harness } from '../unit/control/controllers/harness.js';

/** What is true of a claim, whatever the controllers make of the objects. */
export interface Claim {
  readonly namespace: string;
  readonly name: string;
  readonly volume: string;
  readonly writer: string;
  /** By node, the version of the data in its copy. */
  readonly copies: Map<string, number>;
  version: number;
  isUsed: boolean;
  isTerminating: boolean;
  isLost: boolean;
  isSkipped: boolean;
  hasFailingCommand: boolean;
}

export const keyOfClaim = ({ namespace, name }: Claim): string => `${namespace}/${name}`;
export const NAMESPACE_NAMES = ['a', 'b'];

export class BackupWorld implements BackupActions {
  readonly clusterId = 'own';
  readonly claims = new Map<string, Claim>();
  /** Whether each node that was not removed is ready. */
  readonly nodes = new Map<string, boolean>();
  /** Operations of the repository that fail, and the volumes whose stream breaks off. */
  readonly failing = new Set<string>();
  snapshots: ResticSnapshot[] = [];
  /** By snapshot: the data of a part, as `volume@version`. */
  readonly contents = new Map<string, string>();
  /** Every backup that was ever committed, the oldest first. */
  readonly committed: { readonly manifest: Manifest; readonly objects: readonly StoredObject[] }[] = [];
  removals = 0;
  private serial = 0;

  constructor(private readonly h: Harness) {
    for (const name of NAMESPACE_NAMES) h.client.seed(NAMESPACES, { metadata: { name } });
  }

  hasMajority = (): boolean => this.h.majority.held();
  holdInstant = (): never => assert.fail('no pod here has two claims');
  staging = (): never => assert.fail('no restore here replaces data');
  movedBytes = (): number => 0;
  runHook = (): Promise<void> => Promise.reject(new BackupError('the command failed'));

  /** Replaces the objects in the API with those that this state has. */
  async publish(): Promise<void> {
    const { client } = this.h;
    for (const kind of [NODES, LEASES, PODS, PERSISTENTVOLUMES, PERSISTENTVOLUMECLAIMS]) {
      for (const { metadata } of client.all<KubeObject>(kind)) {
        const { namespace = '', name, finalizers } = metadata;
        if (finalizers)
          await client.patch<KubeObject>(kind, namespace, name, 'merge', { metadata: { finalizers: null } });
        if (!metadata.deletionTimestamp) await client.delete(kind, namespace, name, { gracePeriodSeconds: 0 });
      }
    }
    for (const [name, isReady] of this.nodes)
      client.seed(NODES, {
        metadata: { name },
        status: { conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }] },
      });
    for (const claim of this.claims.values()) {
      for (const [kind, object] of objectsOfClaim(claim)) client.seed(kind, object);
      if (claim.isTerminating) await client.delete(PERSISTENTVOLUMECLAIMS, claim.namespace, claim.name);
    }
  }

  open(): Promise<OpenTarget> {
    const step = async <T>(what: string, work: () => T): Promise<T> => {
      await Promise.resolve();
      if (this.failing.has(what)) throw new BackupError(`${what} failed`);
      return work();
    };
    const add = (tags: string[], file: string) => {
      const id = String(++this.serial).padStart(8, '0');
      this.snapshots.push({ id, tags, paths: [`/${file}`] });
      return id;
    };
    const objects = [NAMESPACES, PERSISTENTVOLUMES, PERSISTENTVOLUMECLAIMS].flatMap((kind) =>
      this.h.client.all<KubeObject>(kind).map((object) => ({ ...kind, object })),
    );
    const commit = (manifest: Manifest) =>
      step('commit', () => {
        add(manifestTags(manifest), 'backup.json');
        this.committed.push({ manifest, objects });
      });
    const target: Partial<OpenTarget> = {
      list: () => step('list', () => backupsIn(this.snapshots)),
      removeStaleLocks: () => Promise.resolve(),
      capture: () => step('capture', () => ({ objects, commit })),
      saveVolume: async (name, job) => {
        const [content, file] = [this.read(job), volumeFile(job.namespace, job.claim)];
        // restic also stores a stream that breaks off.
        const snapshot = add(partTags(name), file);
        await step(job.volume, () => this.contents.set(snapshot, content));
        return { snapshot, file, bytes: 1, sha256: '' };
      },
      manifestOf: ({ id }) =>
        step('manifest', () => this.committed.find(({ manifest }) => manifest.id === id)?.manifest ?? assert.fail(id)),
      forget: (ids) =>
        step('forget', () => {
          this.removals++;
          this.snapshots = this.snapshots.filter(({ id }) => !ids.includes(id));
        }),
      prune: () =>
        step('prune', () => {
          this.removals++;
        }),
    };
    return Promise.resolve(target as OpenTarget);
  }

  /** As the node answers, with its own choice among its copies. */
  private read({ node, volume, orOutdated = false }: VolumeJob): string {
    const claim = [...this.claims.values()].find((one) => one.volume === volume);
    if (!claim || this.nodes.get(node) !== true) throw new BackupError(`node ${node} does not answer`);
    if (node === claim.writer) return `${volume}@${claim.version}`;
    const count = claim.copies.get(node);
    const snapshots = count === undefined ? [] : [{ term: 0, count }];
    const copy = copyToSave(leaseOf(claim), { snapshots, lineage: [] }, orOutdated);
    if (!copy) throw new BackupError(`node ${node} does not have the volume`);
    return `${volume}@${copy.count}`;
  }
}

function leaseOf({ volume, writer, isUsed, version }: Claim): Lease {
  const annotations = isUsed ? {} : { [LAST_HOLDER]: writer, [FINAL_SNAPSHOT]: `0.${version}` };
  return {
    metadata: { namespace: 'kube-system', name: writeLeaseName(volume), annotations },
    spec: { holderIdentity: isUsed ? writer : '' },
  };
}

function* objectsOfClaim(claim: Claim): Generator<readonly [ResourceRef, KubeObject]> {
  const { namespace, name, volume, writer, copies } = claim;
  const annotations = { [ANNOTATION.bindCompleted]: 'yes', 'backup.skein.dev/skip': String(claim.isSkipped) };
  const finalizers = ['kubernetes.io/pvc-protection'];
  yield [
    PERSISTENTVOLUMECLAIMS,
    { metadata: { namespace, name, annotations, finalizers }, spec: { volumeName: volume } },
  ];
  if (claim.isLost) return;
  const homes = { [COPIES]: [writer, ...copies.keys()].join() };
  const spec = { claimRef: { namespace, name }, csi: { driver: SKEIN_DRIVER, volumeHandle: volume } };
  yield [PERSISTENTVOLUMES, { metadata: { name: volume, annotations: homes }, spec }];
  yield [LEASES, leaseOf(claim)];
  if (!claim.isUsed) return;
  const command = claim.hasFailingCommand ? { 'backup.skein.dev/command': '["false"]' } : {};
  const volumes = [{ name, persistentVolumeClaim: { claimName: name } }];
  const pod = { spec: { nodeName: writer, containers: [{ name: 'c' }], volumes }, status: { phase: 'Running' } };
  yield [PODS, { metadata: { namespace, name, annotations: command }, ...pod }];
}
