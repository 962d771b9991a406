/**
 * The note that a merge leaves when it sets objects aside. The objects themselves are merge conflicts that carry the
 * note's uid. While the note exists, they are reported as a problem and never make room for newer conflicts. Pure.
 */
import type { ConfigMap } from '../types/core-v1.js';

export const SET_ASIDE_NOTE = Object.freeze({ namespace: 'kube-system', name: 'skein-set-aside' });

export const setAsideNote = (uid: string, creationTimestamp: string, objects: number): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { ...SET_ASIDE_NOTE, uid, creationTimestamp },
  data: { message: 'A merge has set objects aside. See `skein conflicts --set-aside`.', objects: String(objects) },
});
