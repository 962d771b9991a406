/**
 * In a restored cluster, a workload must not start on a saved path before that has its files: a database would begin
 * an empty one. So it is restored stopped, and tied to the machine that gets the path. Pure.
 */
import { groupBy } from '../../base/group-by.js';
import { sameJson } from '../../base/same-json.js';
import { controllerOf, type KubeObject } from '../object.js';
import { applyMergePatch } from '../patch/merge.js';
import { HOSTNAME_LABEL, namedMachines, renameMachines } from '../placement/named-machines.js';
import type { StoredObject } from './contents.js';
import { usesPath } from './host-paths.js';
import { BackupError, type HeldWorkload, type SavedPath } from './resources.js';
import { hasJobEnded, podOf, switchOf } from './workloads.js';

export class HeldWorkloads {
  /** Each path of a machine once, with the node that is to get it. */
  readonly paths: readonly SavedPath[];
  /** These two are filled by {@link rewrite}. */
  readonly held: HeldWorkload[] = [];
  readonly warnings: string[] = [];
  private readonly pathsIn;

  /** @param moves The new names of machines. Throws {@link BackupError} if two of them would share a path. */
  constructor(
    saved: readonly SavedPath[],
    private readonly moves: ReadonlyMap<string, string>,
  ) {
    const moved = saved.map((one) => ({ ...one, node: this.renamed(one.node) }));
    this.pathsIn = groupBy(moved, ({ namespace }) => namespace);
    // Two namespaces that share a path have both saved it, under the same `claim`.
    this.paths = [...new Map(moved.map((one) => [one.claim, one])).values()];
    for (const [place, same] of groupBy(this.paths, ({ node, path }) => `${path} on ${node}`))
      if (same.length > 1) throw new BackupError(`the files of two machines would both go to ${place}`);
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
    const used = (this.pathsIn.get(namespace) ?? []).filter(
      ({ node, path }) => usesPath(spec, path) && (named.length === 0 || named.includes(node)),
    );
    // A Deployment scales its own ReplicaSets up again.
    const isOwned = controllerOf(object)?.kind === 'Deployment';
    const [node, ...others] = new Set(used.map((one) => one.node));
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
    const paths = used.map(({ claim }) => claim);
    if (!isOwned) this.held.push({ namespace, resource, name, uid, start: JSON.stringify(by.start), paths });
    return applyMergePatch(object, by.stop);
  }
}
