/** Follows containerd's events for as long as the agent runs, and resubscribes whenever the stream breaks. */
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { messages, METHODS, timestampMs, type Any, type Timestamp } from './api.js';
import type { ContainerdClient } from './client.js';

const RECONNECT = { baseMs: 100, maxMs: 5_000 };
const TOPICS = ['topic=="/tasks/exit"', 'topic=="/tasks/oom"', 'topic~="^/containers/"', 'topic~="^/images/"'];

export interface EventListener {
  /** What happened before went unseen. */
  readonly connected: () => void;
  readonly exited: (containerId: string, pid: number, exitCode: number, atMs: number) => void;
  readonly outOfMemory: (containerId: string) => void;
  /** Made, changed or removed, perhaps by others. */
  readonly container: (containerId: string) => void;
  readonly images: () => void;
}

interface Envelope {
  readonly topic: string;
  readonly event: Any;
}

interface Exit {
  readonly containerId: string;
  readonly id: string;
  readonly pid: number;
  readonly exitStatus: number;
  readonly exitedAt: Timestamp | null;
}

export async function followEvents(
  deps: { readonly client: ContainerdClient; readonly clock: Clock; readonly log: Logger },
  namespace: string,
  listener: EventListener,
  signal: AbortSignal,
): Promise<void> {
  const { client, clock, log } = deps;
  const filters = TOPICS.map((topic) => `namespace=="${namespace}",${topic}`);
  for (let failures = 0; !signal.aborted;) {
    try {
      // A subscription sends nothing until an event occurs, so this call checks that containerd is up and will deliver
      // all later events.
      await client.call(METHODS.version, {}, { signal });
      const events = client.stream<Envelope>(METHODS.subscribe, { filters }, signal);
      const first = events.next();
      listener.connected();
      failures = 0;
      for (let next = await first; !next.done; next = await events.next()) hear(next.value, listener);
    } catch (error) {
      if (!signal.aborted) log.warn('the event stream of containerd failed', { error: errorText(error) });
    }
    failures++;
    await clock.sleep(backoffMs(failures, RECONNECT), signal).catch(() => undefined);
  }
}

function hear({ topic, event }: Envelope, listener: EventListener): void {
  if (topic.startsWith('/images/')) {
    listener.images();
  } else if (topic.startsWith('/containers/')) {
    listener.container(messages.decode<{ id: string }>('Id', event.value).id);
  } else if (topic === '/tasks/oom') {
    listener.outOfMemory(messages.decode<{ id: string }>('Id', event.value).id);
  } else {
    const { containerId, id, pid, exitStatus, exitedAt } = messages.decode<Exit>('TaskExit', event.value);
    // Commands end, too.
    if (id === containerId) listener.exited(containerId, pid, exitStatus, timestampMs(exitedAt));
  }
}
