/**
 * The dashboard at `/ui/`: the built files, the same for every user, and what its pages need to fail over when their
 * peer dies. All that it shows comes from the API, with the signed-in user's token.
 */
import type { Peers } from '../api/skein/client-failover.js';
import { readFile } from 'node:fs/promises';
import { extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { ApiError, notFoundPath } from '../api/errors.js';
import { clusterNameOf, GIVEN_NAME } from '../api/skein/cluster-name.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import type { ObjectReader } from '../store/object-store.js';
import type { MembershipView } from '../p2p/membership-view.js';
import { attributesOf } from '../cluster/liveness.js';
import type { ApiRequest, ApiResponse } from '../control/apiserver/http/messages.js';

export const DASHBOARD_PATH = '/ui/';

/** Beside the built code; when the sources run as they are, in the last build. */
const FOLDERS = ['../ui/', '../../dist/ui/'].map((path) => fileURLToPath(new URL(path, import.meta.url)));

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/** Names of files carry the hash of what is in them, but for the page itself. */
const FOR_EVER = 'public, max-age=31536000, immutable';

const PREFLIGHT = {
  'Access-Control-Allow-Methods': 'GET, POST, PUT, PATCH, DELETE',
  'Access-Control-Allow-Headers': 'Authorization, Content-Type, Accept',
  'Access-Control-Max-Age': '600',
};

export interface DashboardPeer {
  readonly name: string;
  /** Where its API is, such as `https://10.0.0.2:6443`. */
  readonly url: string;
}

export interface DashboardDeps {
  readonly self: string;
  /** The cluster's name. */
  cluster?(): string;
  /** All known peers, including unreachable ones. */
  peers(): readonly DashboardPeer[];
  /** Where the files may be; the first folder that has them counts. */
  readonly folders?: readonly string[];
}

/** The peers of a cluster as browsers reach them. */
function dashboardPeers(membership: MembershipView): DashboardPeer[] {
  return membership.members().flatMap((member) => {
    const { address, apiPort } = attributesOf(member);
    if (address === undefined || apiPort === undefined) return [];
    const host = address.includes(':') ? `[${address}]` : address;
    return [{ name: member.name, url: `https://${host}:${apiPort}` }];
  });
}

/** The page on this peer. */
export function dashboardUrl(membership: MembershipView): string | undefined {
  const own = dashboardPeers(membership).find(({ name }) => name === membership.self.name);
  return own && own.url + DASHBOARD_PATH;
}

/** The peers for other clients. Those that live come first, because only some are passed on. */
export function clientPeers(cluster: string, membership: MembershipView): Peers {
  const dead = new Set(membership.members().flatMap(({ name, liveness }) => (liveness === 'dead' ? name : [])));
  const peers = dashboardPeers(membership).toSorted((a, b) => Number(dead.has(a.name)) - Number(dead.has(b.name)));
  return { cluster, servers: peers.map(({ url }) => url) };
}

/** The page may run only what this peer serves, and connect only to peers. */
const contentPolicy = (peers: readonly DashboardPeer[]): string =>
  [
    `default-src 'none'`,
    `script-src 'self'`,
    `style-src 'self'`,
    `img-src 'self'`,
    `connect-src 'self' ${peers.flatMap(({ url }) => [url, url.replace(/^http/, 'ws')]).join(' ')}`.trimEnd(),
    `base-uri 'none'`,
    `form-action 'none'`,
    `frame-ancestors 'none'`,
    `require-trusted-types-for 'script'`,
    `trusted-types 'none'`,
  ].join('; ');

export class Dashboard {
  constructor(private readonly deps: DashboardDeps) {}

  /**
   * Lets another peer's dashboard use this peer's API, as it does when its own peer is down. Its requests carry their
   * own token, so they get no credentials that the browser holds for this peer. Returns true for a preflight request,
   * which has then been answered.
   */
  allowPeerOrigin({ method, headers }: ApiRequest, response: ApiResponse): boolean {
    const { origin } = headers;
    if (origin === undefined || !this.deps.peers().some(({ url }) => url === origin)) return false;
    response.setHeader('Access-Control-Allow-Origin', origin);
    response.setHeader('Access-Control-Expose-Headers', 'Warning');
    response.setHeader('Vary', 'Origin');
    if (method !== 'OPTIONS') return false;
    response.writeHead(204, PREFLIGHT).end('');
    return true;
  }

  /** Answers for the path `/ui/NAME`. */
  async answer(request: ApiRequest, response: ApiResponse, name: string): Promise<void> {
    if (name === 'peers') this.answerPeers(response);
    else await this.answerFile(request, response, name === '' ? 'index.html' : name);
  }

  private answerPeers(response: ApiResponse): void {
    const { deps } = this;
    const body = JSON.stringify({ self: deps.self, cluster: deps.cluster?.(), peers: deps.peers() });
    response.writeHead(200, { 'Content-Type': 'application/json', 'Cache-Control': 'no-store' }).end(body);
  }

  private async answerFile({ headers, method }: ApiRequest, response: ApiResponse, name: string): Promise<void> {
    // No folders, and nothing that is hidden.
    if (!/^\w[\w-]*(\.\w[\w-]*)+$/.test(name)) throw notFoundPath();
    const type = TYPES[extname(name)];
    if (type === undefined) throw notFoundPath();
    const packed = /\bbr\b/.test(String(headers['accept-encoding'] ?? ''));
    const body = await this.read(packed ? `${name}.br` : name);
    if (!body) {
      if (name !== 'index.html') throw notFoundPath();
      throw new ApiError(404, 'NotFound', 'this build has no dashboard: `npm run build` makes it');
    }
    const isPage = name === 'index.html';
    const about = {
      'Content-Type': type,
      'Content-Length': body.length,
      Vary: 'Accept-Encoding',
      'Cache-Control': isPage ? 'no-cache' : FOR_EVER,
      'X-Content-Type-Options': 'nosniff',
      'Referrer-Policy': 'no-referrer',
      'Cross-Origin-Opener-Policy': 'same-origin',
      ...(packed ? { 'Content-Encoding': 'br' } : {}),
      ...(isPage ? { 'Content-Security-Policy': contentPolicy(this.deps.peers()) } : {}),
    };
    response.writeHead(200, about).end(method === 'HEAD' ? '' : body);
  }

  /** Reads from disk each time, because pages are opened rarely and an agent's memory is scarce. */
  private async read(name: string): Promise<Buffer | undefined> {
    for (const folder of this.deps.folders ?? FOLDERS) {
      try {
        return await readFile(join(folder, name));
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        if (code !== 'ENOENT' && code !== 'ENOTDIR' && code !== 'ENAMETOOLONG') throw error;
      }
    }
    return undefined;
  }
}

const MAX_NAME_LENGTH = 63;

function givenNameIn(store: ObjectReader): string | undefined {
  const found: ConfigMap | undefined = store.get({ group: '', resource: 'configmaps', ...GIVEN_NAME });
  return found?.data?.['name']?.slice(0, MAX_NAME_LENGTH);
}

export const dashboardOf = (clusterId: string, membership: MembershipView, store: ObjectReader): Dashboard =>
  new Dashboard({
    self: membership.self.name,
    cluster: () => givenNameIn(store) || clusterNameOf(clusterId),
    peers: () => dashboardPeers(membership),
  });
