/**
 * Passes the requests of `skein upgrade`, `skein chaos` and `skein peer` on to a worker, a witness, or a peer that
 * the command cannot reach itself. `/skein/v1/via/NAME/skein/v1/upgrade` is `/skein/v1/upgrade` there.
 *
 * The caller is authorized here, for the whole path. The other peer sees an administrator's certificate, so only these
 * paths pass.
 */
import { request as httpsRequest } from 'node:https';
import type { Clock } from '../base/clock.js';
import { dialWithin } from '../base/dial-timeout.js';
import { errorText } from '../base/log.js';
import { pollUntil } from '../base/poll.js';
import { ApiError, notFoundPath } from '../api/errors.js';
import { workerIdOf } from '../api/workers/nodes.js';
import type { NodeServers } from '../cluster/network/node-servers.js';
import type { RouteCall } from '../control/apiserver/http/routes.js';
import { sendBytes } from '../control/apiserver/http/response.js';
import { ADMIN, type CertificatePem, type ClusterCa } from '../security/ca/authority.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';
import type { Replica } from '../store/replication/replica.js';
import { askWitness } from './witness-upgrades.js';

const FORWARDED = ['skein/v1/status', 'skein/v1/upgrade', 'skein/v1/chaos', 'skein/v1/role'];
const USER = 'system:skein:forwarder';
const CERTIFICATE_LIFE_MS = 24 * 3_600_000;
const MAX_ANSWER_BYTES = 16 * 2 ** 20;
/** After a start, two peers follow the sequencer before they are connected to each other. */
const CONNECTING_MS = 10_000;

export interface PeerForwarderDeps {
  readonly clock: Clock;
  readonly servers: Pick<NodeServers, 'api' | 'kubelet'>;
  readonly mesh: Pick<PeerMesh, 'peers' | 'openStream'>;
  readonly replica: Replica;
  /** The CA that signs now. */
  readonly ca: () => Pick<ClusterCa, 'issueClient'>;
}

interface Answer {
  readonly status: number;
  readonly body: Buffer;
}

export class PeerForwarder {
  private issued: (CertificatePem & { readonly atMs: number; readonly by: object }) | undefined;

  constructor(private readonly deps: PeerForwarderDeps) {}

  async forward(call: RouteCall): Promise<void> {
    const [name = '', ...segments] = call.rest.split('/');
    const path = segments.join('/');
    if (!FORWARDED.includes(path)) throw notFoundPath();
    const { clock, mesh, servers } = this.deps;
    const connected = () => mesh.peers().find((peer) => peer.witness && peer.name === name && peer.connection);
    await pollUntil(clock, 50, CONNECTING_MS, () => !this.isVoter(name) || Boolean(connected() ?? servers.api(name)));
    const witness = connected();
    if (witness && path !== 'skein/v1/upgrade') throw notFoundPath();
    const answer = witness ? this.toWitness(witness.id, call) : this.exchange(name, `/${path}${call.url.search}`, call);
    const { status, body } = await answer.catch((error: unknown) => {
      throw new ApiError(503, 'ServiceUnavailable', `cannot reach the peer ${name}: ${errorText(error)}`);
    });
    await sendBytes(call.request, call.response, status, body);
  }

  private isVoter(name: string): boolean {
    const { registry, view } = this.deps.replica;
    return registry?.peers.some((peer) => peer.name === name && view?.voters.includes(peer.id)) === true;
  }

  private async toWitness(id: string, { request, url, upload }: RouteCall): Promise<Answer> {
    const archive = { sha256: url.searchParams.get('sha256') ?? '', content: upload };
    const { status, body } = await askWitness(this.deps.mesh, id, request.method === 'GET' ? undefined : archive);
    return { status, body: Buffer.from(JSON.stringify(body ?? {})) };
  }

  private async exchange(name: string, path: string, { request, response, upload }: RouteCall): Promise<Answer> {
    const { replica, servers } = this.deps;
    const node = replica.get({ group: '', resource: 'nodes', namespace: '', name });
    // A worker's API port leads to a peer.
    const server = workerIdOf(node) === undefined ? servers.api(name) : servers.kubelet(name);
    if (!server) throw new Error('it is not connected');
    const { certPem: cert, keyPem: key } = await this.certificate();
    const options = { ...server, cert, key, path, method: request.method, agent: false };
    return new Promise((resolve, reject) => {
      const outgoing = dialWithin(httpsRequest(options)).on('error', reject);
      response.once('close', () => outgoing.destroy());
      outgoing.once('response', (answer) => {
        const parts: Buffer[] = [];
        let size = 0;
        answer.on('error', reject).on('data', (part: Buffer) => {
          size += part.length;
          if (size > MAX_ANSWER_BYTES) answer.destroy(new Error('its answer is too large'));
          else parts.push(part);
        });
        answer.once('end', () => resolve({ status: answer.statusCode ?? 502, body: Buffer.concat(parts) }));
      });
      if (request.method === 'GET') outgoing.end();
      else upload.on('error', (error) => outgoing.destroy(error)).pipe(outgoing);
    });
  }

  private async certificate(): Promise<CertificatePem> {
    const atMs = this.deps.clock.nowMs();
    const by = this.deps.ca();
    if (this.issued?.by === by && Math.abs(atMs - this.issued.atMs) < CERTIFICATE_LIFE_MS / 24) return this.issued;
    const issued = await by.issueClient({ ...ADMIN, commonName: USER, lifeMs: CERTIFICATE_LIFE_MS });
    this.issued = { ...issued, atMs, by };
    return issued;
  }
}
