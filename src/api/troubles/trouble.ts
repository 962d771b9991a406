/** What is wrong: in words, with the reason and the way out. */

export interface Finding {
  /** What happens, as the end of a sentence that begins with a name: `cannot pull its image`. */
  readonly what: string;
  readonly why: string;
  readonly wayOut: string;
  /** The original message from the system. */
  readonly said?: string | undefined;
  readonly sinceMs?: number | undefined;
  /** The container whose last log lines may show the cause, and whether they are from its previous run. */
  readonly spoke?: { readonly container: string; readonly before: boolean } | undefined;
  /** `busy`: it may pass by itself. */
  readonly tone: 'bad' | 'busy';
  /** The pod shows no failure and only waits, as new pods do for a while. */
  readonly isWait?: true;
}

export interface Subject {
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
}

export interface Trouble extends Finding {
  readonly about: Subject;
  /** The workload's pods that have this problem. */
  readonly pods: readonly string[];
}

export const timeOf = (text: string | undefined): number | undefined => (text ? Date.parse(text) : undefined);
