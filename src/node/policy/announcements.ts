/**
 * New addresses travel ahead of the pods that have them. Policies that let a pod through are enforced where its peers run; those nodes
 * would learn its address from the API, often after its first packet, and a short job would see its first connection refused. So its own
 * node tells them, and lets its containers start when they have answered, or after a short while.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { errorText, type Logger } from '../../base/log.js';
import type { PodName } from './enforcer.js';

export const ANNOUNCEMENT_PATH = '/skein/policy/pods';

export interface AddressAnnouncement {
  readonly pod: PodName;
  readonly addresses: readonly string[];
}

/** One POST to another node's server; its status. Rejects when there is no answer in time. */
export type Post = (node: string, path: string, body: string) => Promise<number>;

/** Resolves when all have answered or failed: a node out of reach keeps no pod from starting. */
export async function announce(
  { post, log }: { readonly post: Post; readonly log: Logger },
  nodes: Iterable<string>,
  announcement: AddressAnnouncement,
): Promise<void> {
  const body = JSON.stringify(announcement);
  await Promise.all(
    [...nodes].map(async (node) => {
      try {
        const status = await post(node, ANNOUNCEMENT_PATH, body);
        if (status !== 204) throw new Error(`it answers ${status}`);
      } catch (error) {
        const { namespace, name } = announcement.pod;
        log.info('cannot announce a new pod to a node', { node, pod: `${namespace}/${name}`, error: errorText(error) });
      }
    }),
  );
}

const MAX_BODY_BYTES = 4096;

/** The other side: answers once the pod is in this node's packet filter. */
export function announcementHandler(
  ready: (pod: PodName, addresses: readonly string[]) => Promise<void>,
  isBelieved: (request: IncomingMessage, announcement: AddressAnnouncement) => boolean = () => true,
) {
  return (request: IncomingMessage, response: ServerResponse): boolean => {
    if (request.url !== ANNOUNCEMENT_PATH || request.method !== 'POST') return false;
    const answer = (status: number, text = '') => void response.writeHead(status).end(text);
    read(request)
      .then((text) => {
        const announcement = decode(text);
        if (!announcement) return answer(400, 'not an announcement of a pod');
        if (!isBelieved(request, announcement)) return answer(403, 'not a pod and addresses of the calling node');
        return ready(announcement.pod, announcement.addresses).then(() => answer(204));
      })
      .catch((error: unknown) => answer(503, errorText(error)));
    return true;
  };
}

async function read(request: IncomingMessage): Promise<string> {
  let text = '';
  request.setEncoding('utf8');
  for await (const chunk of request as AsyncIterable<string>) {
    text += chunk;
    if (text.length > MAX_BODY_BYTES) throw new Error('the announcement is too long');
  }
  return text;
}

function decode(text: string): AddressAnnouncement | undefined {
  const isText = (value: unknown) => typeof value === 'string';
  try {
    const { pod, addresses } = JSON.parse(text) as Partial<AddressAnnouncement>;
    const named = pod && isText(pod.namespace) && isText(pod.name) && isText(pod.uid);
    return named && Array.isArray(addresses) && addresses.every(isText) ? { pod, addresses } : undefined;
  } catch {
    return undefined;
  }
}
