/**
 * Writes that wait to be appended to an object's document. One that came as text is read when it is needed: mostly it
 * never is.
 */
import { parseJson } from '../base/json.js';
import type { KubeObject } from '../api/object.js';
import { freezeObject } from './frozen-object.js';
import { jsonTextOf } from './object-text.js';
import type { Stamp } from './stamp.js';

export interface PendingWrite {
  readonly stamp: Stamp;
  readonly value: KubeObject;
}

const TEXT = Symbol('text');

export function writeFromText(stamp: Stamp, text: string): PendingWrite {
  let unread: string | undefined = text;
  let read: KubeObject | undefined;
  const write = {
    stamp,
    get value() {
      if (unread !== undefined) {
        read = freezeObject(parseJson(unread) as KubeObject);
        unread = undefined;
      }
      return read as KubeObject;
    },
  };
  return Object.defineProperty(write, TEXT, { get: () => unread });
}

const unreadText = (write: PendingWrite) => (write as { readonly [TEXT]?: string })[TEXT];

/** Whether the write's value is that very object. */
export const wrote = (write: PendingWrite, value: KubeObject | undefined): boolean =>
  unreadText(write) === undefined && write.value === value;

export const textOfWrite = (write: PendingWrite): string => unreadText(write) ?? jsonTextOf(write.value);
