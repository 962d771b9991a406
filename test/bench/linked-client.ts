/**
 * A client of the API in another thread: questions and answers are handed over together once a turn, objects as the JSON that the
 * store has of them anyway.
 */
import type { MessagePort } from 'node:worker_threads';
import { ApiError, internalError, type Status } from '../../src/api/errors.js';
import type { KubeObject, Stored } from '../../src/api/object.js';
import type { ResourceRef } from '../../src/api/resource.js';
import { systemClock } from '../../src/base/clock.js';
import type {
  Client,
  DeleteOptions,
  ListOptions,
  ObjectList,
  PatchType,
  WatchEvent,
  WatchOptions,
  WriteOptions,
} from '../../src/client/client.js';
import { Mailbox } from '../../src/control/apiserver/front/protocol.js';
import { jsonTextOf } from '../../src/store/object-text.js';

/** `leave` ends the watch that has this number. */
type Question = readonly [id: number, method: keyof Client | 'leave', args: string];
type AnswerKind = 'result' | 'error' | 'end' | WatchEvent<KubeObject>['type'];
type Answer = readonly [id: number, kind: AnswerKind, text: string];

/** Answers what a {@link LinkedClient} at the other end of the port asks. */
export function serveClient(client: Client, port: MessagePort): void {
  const answers = new Mailbox<Answer>(systemClock, port);
  const watches = new Map<number, AbortController>();

  async function follow(id: number, resource: ResourceRef, options: Omit<WatchOptions, 'signal'>): Promise<void> {
    const abort = new AbortController();
    watches.set(id, abort);
    try {
      for await (const event of client.watch(resource, { ...options, signal: abort.signal })) {
        answers.post([id, event.type, event.type === 'BOOKMARK' ? event.resourceVersion : jsonTextOf(event.object)]);
      }
      answers.post([id, 'end', '']);
    } finally {
      watches.delete(id);
    }
  }

  async function answer(id: number, method: keyof Client, args: unknown[]): Promise<void> {
    try {
      if (method === 'watch') return await follow(id, ...(args as [ResourceRef, WatchOptions]));
      const result = await (client[method] as (...args: unknown[]) => Promise<object | undefined>)(...args);
      answers.post([id, 'result', result === undefined ? '' : jsonTextOf(result)]);
    } catch (error) {
      const { message } = error as Error;
      const status = error instanceof ApiError ? error : internalError(new Error(message));
      answers.post([id, 'error', JSON.stringify(status.toStatus())]);
    }
  }

  port.on('message', (questions: readonly Question[]) => {
    for (const [id, method, text] of questions) {
      if (method === 'leave') watches.get(id)?.abort();
      else
        void answer(
          id,
          method,
          (JSON.parse(text) as unknown[]).map((each) => each ?? undefined),
        );
    }
  });
}

export class LinkedClient implements Client {
  private readonly questions: Mailbox<Question>;
  private readonly open = new Map<number, (kind: AnswerKind, text: string) => void>();
  private last = 0;

  constructor(port: MessagePort) {
    this.questions = new Mailbox<Question>(systemClock, port);
    port.on('message', (answers: readonly Answer[]) => {
      for (const [id, kind, text] of answers) this.open.get(id)?.(kind, text);
    });
  }

  get<T extends KubeObject>(...args: [ResourceRef<T>, string, string]): Promise<Stored<T>> {
    return this.ask('get', args);
  }

  list<T extends KubeObject>(...args: [ResourceRef<T>, ListOptions?]): Promise<ObjectList<Stored<T>>> {
    return this.ask('list', args);
  }

  create<T extends KubeObject>(...args: [ResourceRef<T>, T, WriteOptions?]): Promise<Stored<T>> {
    return this.ask('create', args);
  }

  update<T extends KubeObject>(...args: [ResourceRef<T>, T, WriteOptions?]): Promise<Stored<T>> {
    return this.ask('update', args);
  }

  updateStatus<T extends KubeObject>(...args: [ResourceRef<T>, T]): Promise<Stored<T>> {
    return this.ask('updateStatus', args);
  }

  patch<T extends KubeObject>(
    ...args: [ResourceRef<T>, string, string, PatchType, patch: unknown, WriteOptions?]
  ): Promise<Stored<T>> {
    return this.ask('patch', args);
  }

  delete(...args: [ResourceRef, string, string, DeleteOptions?]): Promise<void> {
    return this.ask('delete', args);
  }

  createSubresource(...args: [ResourceRef, string, string, string, body: unknown]): Promise<unknown> {
    return this.ask('createSubresource', args);
  }

  async *watch<T extends KubeObject>(
    resource: ResourceRef<T>,
    { signal, ...options }: WatchOptions,
  ): AsyncIterable<WatchEvent<Stored<T>>> {
    if (signal.aborted) return;
    const id = ++this.last;
    let waiting: (readonly [AnswerKind, string])[] = [];
    let wake = () => undefined as void;
    const arrived = (kind: AnswerKind, text: string) => {
      waiting.push([kind, text]);
      wake();
    };
    const stop = () => arrived('end', '');
    this.open.set(id, arrived);
    signal.addEventListener('abort', stop, { once: true });
    this.questions.post([id, 'watch', JSON.stringify([resource, options])]);
    try {
      for (;;) {
        if (waiting.length === 0) await new Promise<void>((resolve) => (wake = resolve));
        const events = waiting;
        waiting = [];
        for (const [kind, text] of events) {
          if (kind === 'error') throw errorOf(text);
          if (kind === 'end' || kind === 'result') return;
          yield kind === 'BOOKMARK'
            ? { type: kind, resourceVersion: text }
            : { type: kind, object: JSON.parse(text) as Stored<T> };
        }
      }
    } finally {
      signal.removeEventListener('abort', stop);
      this.open.delete(id);
      this.questions.post([id, 'leave', '']);
    }
  }

  private ask<T>(method: keyof Client, args: readonly unknown[]): Promise<T> {
    const id = ++this.last;
    return new Promise((resolve, reject) => {
      this.open.set(id, (kind, text) => {
        this.open.delete(id);
        if (kind === 'error') reject(errorOf(text));
        else resolve((text === '' ? undefined : JSON.parse(text)) as T);
      });
      this.questions.post([id, method, JSON.stringify(args)]);
    });
  }
}

const errorOf = (text: string) => ApiError.fromStatus(JSON.parse(text) as Partial<Status>);
