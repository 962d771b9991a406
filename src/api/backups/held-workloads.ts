/**
 * In a restored cluster, a workload must not start on a saved path before that has its files: a database would begin
 * an empty one. So it is restored stopped, and tied to the machine that gets the path. Pure.
 */
import { sameJson } from '../../base/same-json.js';
import { controllerOf, type KubeObject } from '../object.js';
import { applyMergePatch } from '../patch/merge.js';
import { HOSTNAME_LABEL, namedMachines, renameMachines } from '../placement/named-machines.js';
import type { StoredObject } from './contents.js';
import { isWithin, usesPath } from './host-paths.js';
import { BACKUP_ANNOTATION, BackupError, type HeldWorkload, type SavedPath } from './resources.js';
import { hasJobEnded, hostPathOf, podOf, switchOf } from './workloads.js';

const covers = (outer: SavedPath, { node, path }: SavedPath) => outer.node === node && isWithin(path, outer.path);

const marked = (patch: object, value: string | null): object => ({
  ...patch,
  metadata: { annotations: { [BACKUP_ANNOTATION.held]: value } },
});

export class HeldWorkloads {
  /** Each path of a machine once, with the node that is to get it, and none that is inside another. */
  readonly paths: readonly SavedPath[];
  /** These two are filled by {@link rewrite}. */
  readonly held: HeldWorkload[] = [];
  readonly warnings: string[] = [];
  private readonly saved: readonly SavedPath[];

  /** @param moves The new names of machines. Throws {@link BackupError} if two of them would share a path. */
  constructor(
    saved: readonly SavedPath[],
    private readonly moves: ReadonlyMap<string, string>,
  ) {
    this.saved = saved.map((one) => ({ ...one, node: this.renamed(one.node) }));
    // Two namespaces that share a path have both saved it, under the same `claim`.
    const distinct = [...new Map(this.saved.map((one) => [one.claim, one])).values()];
    for (const [place, same] of Map.groupBy(distinct, ({ node, path }) => `${path} on ${node}`))
      if (same.length > 1) throw new BackupError(`the files of two machines would both go to ${place}`);
    this.paths = distinct.filter((one) => !distinct.some((outer) => outer !== one && covers(outer, one)));
  }

  readonly renamed = (node: string): string => this.moves.get(node) ?? node;

  /** Returns the same object if it stays as it is. */
  rewrite({ group, resource, object: original }: StoredObject): KubeObject {
    const kind = `${group}/${resource}`;
    if (!podOf(kind, original) || this.moves.size + this.paths.length === 0) return original;
    const object = structuredClone(original);
    const spec = podOf(kind, object)?.spec;
    if (!spec) return original;
    renameMachines(spec, this.renamed);
    const { namespace = '', name = '', uid } = object.metadata;
    const named = namedMachines(spec);
    const mounted = (spec.volumes ?? []).flatMap((volume) => hostPathOf(volume) ?? []);
    // Another namespace waits too, unless it only mounts a directory around the path, as a node's agent may.
    const uses = (one: SavedPath) =>
      one.namespace === namespace ? usesPath(spec, one.path) : mounted.some((path) => isWithin(path, one.path));
    const used = (mounted.length === 0 ? [] : this.saved).filter(
      (one) => uses(one) && (named.length === 0 || named.includes(one.node)),
    );
    // A Deployment scales its own ReplicaSets up again.
    const isOwned = controllerOf(object)?.kind === 'Deployment';
    const [node, ...others] = new Set(used.filter((one) => one.namespace === namespace).map((one) => one.node));
    if (node !== undefined && named.length !== 1 && resource !== 'daemonsets') {
      if (others.length === 0) spec.nodeSelector = { ...spec.nodeSelector, [HOSTNAME_LABEL]: node };
      const text =
        others.length === 0
          ? `gets a node selector for ${node}, where its files are restored`
          : 'has files on several machines, and nothing ties each of its pods to its own';
      if (!isOwned) this.warnings.push(`${object.kind} ${namespace}/${name} ${text}`);
    }
    const by = used.length > 0 && !hasJobEnded(kind, object) ? switchOf(kind, object) : undefined;
    if (!by || uid === undefined) return sameJson(object, original) ? original : object;
    if (isOwned) return applyMergePatch(object, by.stop);
    const paths = this.paths.filter((outer) => used.some((one) => covers(outer, one))).map(({ claim }) => claim);
    this.held.push({ namespace, resource, name, uid, start: JSON.stringify(marked(by.start, null)), paths });
    return applyMergePatch(object, marked(by.stop, 'true'));
  }
}
