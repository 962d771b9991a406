/** Where skein answers differently from kube-apiserver 1.34 on purpose: by its own design, or as Kubernetes 1.36 does. */

export interface Intended {
  readonly why: string;
  /** Matches `GROUP: LABEL`. */
  readonly requests: RegExp;
  /** Either the paths at which two accepted objects may differ, */
  readonly paths?: RegExp;
  /** or what the answers are: the status code, then the message and the warnings. */
  readonly kubernetes?: RegExp;
  readonly skein?: RegExp;
}

export const INTENDED: readonly Intended[] = [];
