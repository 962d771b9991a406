/** Turns log entries into the objects and records that they write. */
import { parseJson } from '../../base/json.js';
import type { KubeObject } from '../../api/object.js';
import { freezeObject } from '../frozen-object.js';
import type { KindPolicy } from '../kind-policy.js';
import type { Entry } from '../log-entry.js';
import type { Revision } from '../object-store.js';
import { rememberText } from '../object-text.js';
import { afterDelete, afterPut, atRevision, type ObjectRecord } from '../record.js';
import type { Batch } from './batch.js';

interface EntryReaderDeps {
  readonly committed: (key: string) => ObjectRecord | undefined;
  readonly decode: (record: Uint8Array) => ObjectRecord;
  readonly policyOf: (key: string) => KindPolicy;
}

export class EntryReader {
  private readonly own = new Map<Revision, KubeObject>();
  private readonly ownMerged = new Map<Revision, ObjectRecord>();

  constructor(private readonly deps: EntryReaderDeps) {}

  /** Keeps the contents of a frame that this peer made itself, so that they need not be parsed again. */
  remember({ objects, merged }: Pick<Batch, 'objects' | 'merged'>): void {
    for (const [revision, object] of objects) this.own.set(revision, object);
    for (const [revision, record] of merged) this.ownMerged.set(revision, record);
  }

  /** Must be called when frames are discarded, because their revisions will be used again. */
  forget(): void {
    this.own.clear();
    this.ownMerged.clear();
  }

  /** What an entry that is not committed yet makes of its object. */
  previewOf(entry: Entry): { readonly key: string; readonly object: KubeObject | undefined } | undefined {
    switch (entry.op) {
      case 'reign':
        return undefined;
      case 'put':
        return { key: entry.key, object: this.own.get(entry.revision) ?? objectFrom(entry.value) };
      case 'delete':
        return { key: entry.key, object: undefined };
      case 'merge':
        return { key: entry.key, object: atRevision(this.deps.decode(entry.record), entry.revision).value };
    }
  }

  /** `fresh` has the records of the entries between the committed ones and this one. */
  recordAfter(entry: Entry, fresh: ReadonlyMap<string, ObjectRecord>): ObjectRecord | undefined {
    const { committed, decode, policyOf } = this.deps;
    switch (entry.op) {
      case 'reign':
        return undefined;
      case 'merge': {
        const merged = this.ownMerged.get(entry.revision) ?? atRevision(decode(entry.record), entry.revision);
        this.ownMerged.delete(entry.revision);
        return merged;
      }
      case 'put': {
        const before = fresh.get(entry.key) ?? committed(entry.key);
        const value = this.own.get(entry.revision) ?? objectFrom(entry.value);
        this.own.delete(entry.revision);
        return afterPut(before, entry.key, value, entry.revision, entry.stamp, policyOf(entry.key));
      }
      case 'delete': {
        const before = fresh.get(entry.key) ?? committed(entry.key);
        return before && afterDelete(before, entry.revision, entry.stamp);
      }
    }
  }
}

function objectFrom(text: string): KubeObject {
  const object = freezeObject(parseJson(text) as KubeObject);
  rememberText(object, text);
  return object;
}
