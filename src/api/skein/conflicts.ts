/** The merge conflicts that `GET /skein/v1/conflicts` lists, the newest first. */
export const CONFLICTS_PATH = '/skein/v1/conflicts';

export interface ListedValue {
  readonly value?: unknown;
  readonly time?: string;
  readonly by?: string;
  /** The peers of the partition that wrote the value. It is empty for a value from before the partition. */
  readonly part: readonly string[];
}

export interface ListedConflict {
  readonly group: string;
  readonly resource: string;
  /** Empty for a kind that is gone. */
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
  readonly field: string;
  readonly kept: ListedValue;
  readonly dropped: readonly ListedValue[];
  readonly merged: string;
  /** If the dropped value is an object that was set aside: the uid of the note that reported it (`set-aside.ts`). */
  readonly setAside?: string;
}
