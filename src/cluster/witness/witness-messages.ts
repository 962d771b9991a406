/**
 * The allowlists for messages between a full peer and a witness. Pure.
 *
 * A message type or a field that is not named here does not pass. The tables must name every one, so a new one does not
 * compile until somebody has decided whether a witness may see it or send it.
 */
import type { Message } from '../../store/replication/messages.js';

type Type = Message['t'];
export type MessageOf<T extends Type> = Message & { readonly t: T };

/** `plain` passes as it is, `omit` is left out, and a function rewrites the field. */
type FieldRules<M> = {
  readonly [Field in Exclude<keyof M, 't'>]-?:
    'plain' | 'omit' | ((value: NonNullable<M[Field]>, message: M) => M[Field]);
};
export type Allowlist = { readonly [T in Type]: FieldRules<MessageOf<T>> | 'refuse' };

/** Undefined for a message that may not pass. */
export function filtered(allowlist: Allowlist, message: Message): Message | undefined {
  const rules = Object.hasOwn(allowlist, message.t) ? allowlist[message.t] : 'refuse';
  if (rules === 'refuse') return undefined;
  const fields: Record<string, unknown> = { t: message.t };
  for (const [field, rule] of Object.entries<unknown>(rules)) {
    const value = (message as Readonly<Record<string, unknown>>)[field];
    if (value === undefined || rule === 'omit') continue;
    fields[field] =
      typeof rule === 'function' && value !== null ? (rule as (...args: unknown[]) => unknown)(value, message) : value;
  }
  return fields as Message;
}

const SESSION = { session: 'plain', n: 'plain' } as const;

export interface Sealer {
  frame(bytes: Uint8Array): Uint8Array;
  record(bytes: Uint8Array): Uint8Array;
}

/** The messages that a witness may receive: what a follower needs, with frames and records sealed. */
export const toWitness = (seal: Sealer): Allowlist => ({
  state: { state: 'plain' },
  prepare: { epoch: 'plain', component: 'plain', removed: 'plain', succeeds: 'plain' },
  view: { view: 'plain', commit: 'plain' },
  append: { epoch: 'plain', previous: 'plain', frame: (bytes) => seal.frame(bytes), commit: 'plain' },
  commit: { epoch: 'plain', revision: 'plain' },
  confirm: { epoch: 'plain', round: 'plain' },
  'sync-start': { ...SESSION, epoch: 'plain', ends: 'plain' },
  'sync-narrow': { ...SESSION, buckets: 'plain', leaves: 'plain' },
  'sync-differ': {
    ...SESSION,
    buckets: 'plain',
    leaves: 'plain',
    entries: 'plain',
    parted: 'plain',
    guessed: 'plain',
    last: 'plain',
    unknown: 'plain',
  },
  'sync-more': SESSION,
  'sync-install': {
    ...SESSION,
    records: (records) => records.map((record) => seal.record(record)),
    packs(packs) {
      // There are none, since a witness's `unpacks` is not passed on. To leave them out would make it lose records.
      if (packs.length > 0) throw new Error('packed records cannot be sealed');
      return packs;
    },
    pasts: 'omit',
    absent: 'plain',
    seen: 'omit',
    last: 'plain',
    position: 'plain',
  },
  promise: 'refuse',
  refuse: 'refuse',
  stand: 'refuse',
  ack: 'refuse',
  nack: 'refuse',
  confirmed: 'refuse',
  write: 'refuse',
  reply: 'refuse',
  read: 'refuse',
  'read-at': 'refuse',
  'sync-digest': 'refuse',
  'sync-leaves': 'refuse',
  'sync-offer': 'refuse',
});

/** Far above any real election, and low enough that the epochs and session numbers after it are exact. */
const MAX_EPOCH = 2 ** 36;

function epoch<E extends { readonly n: number; readonly leader: string }>(value: E): E {
  if (Number.isInteger(value.n) && value.n >= 0 && value.n < MAX_EPOCH && typeof value.leader === 'string')
    return value;
  throw new RangeError('not an epoch');
}

function position(value: MessageOf<'ack'>['position']): MessageOf<'ack'>['position'] {
  if (!Number.isSafeInteger(value.revision) || value.revision < 0) throw new RangeError('not a revision');
  return { revision: value.revision, epoch: epoch(value.epoch) };
}

function peerState(state: MessageOf<'state'>['state']): MessageOf<'state'>['state'] {
  if (typeof state.leader !== 'string' || !Number.isInteger(state.size)) throw new RangeError('not a state');
  return { ...state, epoch: epoch(state.epoch), head: position(state.head) };
}

/**
 * The messages that a witness may send: a follower's responses. It cannot write, read, run for election or act as a
 * sequencer.
 */
export const FROM_WITNESS: Allowlist = {
  state: { state: peerState },
  promise: { epoch, head: position, completeFrom: 'omit' },
  refuse: { epoch, promised: epoch, why: 'plain', state: peerState },
  ack: { epoch, position },
  confirmed: { epoch, round: Number },
  nack: { epoch, promised: epoch, state: peerState },
  'sync-digest': {
    ...SESSION,
    buckets: 'plain',
    narrows: 'plain',
    answers: 'plain',
    ends: 'plain',
    majority: epoch,
    unpacks: 'omit',
  },
  'sync-leaves': { ...SESSION, leaves: 'plain' },
  'sync-more': SESSION,
  'sync-offer': {
    ...SESSION,
    records: 'plain',
    wants: 'plain',
    replies: 'plain',
    homes: 'plain',
    common: 'plain',
    contacts: 'plain',
    // A witness's records are not always merged, so what it has seen does not count as seen here.
    seen: 'omit',
    // A witness deletes objects only by their tombstones.
    collected: 'omit',
    lacks: 'omit',
    next: 'plain',
    last: 'plain',
  },
  prepare: 'refuse',
  stand: 'refuse',
  view: 'refuse',
  append: 'refuse',
  commit: 'refuse',
  confirm: 'refuse',
  write: 'refuse',
  reply: 'refuse',
  read: 'refuse',
  'read-at': 'refuse',
  'sync-start': 'refuse',
  'sync-narrow': 'refuse',
  'sync-differ': 'refuse',
  'sync-install': 'refuse',
};
