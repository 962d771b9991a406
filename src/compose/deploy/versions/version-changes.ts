/** What a version has changed, in the words of the plan of `up`. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import { identityOf } from '../../translate/translate.js';
import { changedFields, changesText, isData, type Change } from '../plans/changes.js';

const MAX_LINES = 40;
const MAX_LINE_CHARS = 200;

interface Objects {
  readonly services: readonly { readonly workload: KubeObject; readonly objects: readonly KubeObject[] }[];
}

const objectsIn = ({ services }: Objects) => services.flatMap(({ workload, objects }) => [workload, ...objects]);

/** Variables, commands and files are named, without their values. */
export function versionChanges(before: Objects, after: Objects): string {
  // Recorded objects have names, which is all that the text needs of stored ones.
  const existing = objectsIn(before) as Stored[];
  const left = new Map(existing.map((one) => [identityOf(one), one]));
  const changed = new Map<string, Change>();
  for (const wanted of objectsIn(after)) {
    const identity = identityOf(wanted);
    const live = left.get(identity);
    left.delete(identity);
    const fields = live && !isData(wanted) && wanted.kind !== 'Job' ? changedFields(live, wanted) : [];
    if (!live || fields.length > 0) changed.set(identity, { wanted, live, fields });
  }
  const obsolete = [...left.values()];
  const lines = changesText({ changed, obsolete }, existing).trimEnd().split('\n');
  const more = lines.length > MAX_LINES ? [`and ${lines.length - MAX_LINES} more lines`] : [];
  return [...lines.slice(0, MAX_LINES).map((line) => line.slice(0, MAX_LINE_CHARS)), ...more].join('\n');
}
