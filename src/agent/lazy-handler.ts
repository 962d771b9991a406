import type { IncomingMessage, ServerResponse } from 'node:http';
import type { ExtraHandler } from '../node/kubelet/server/kubelet-server.js';

type Serve = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** Serves the paths below `prefix` of the kubelet port, with code that is loaded for the first request. */
export function lazyHandler(prefix: string, load: () => Promise<Serve>): ExtraHandler {
  let loaded: Promise<Serve> | undefined;
  return (request, response) => {
    if (request.url?.startsWith(prefix) !== true) return false;
    (loaded ??= load()).then((serve) => serve(request, response)).catch(() => response.destroy());
    return true;
  };
}
