/**
 * How machines reach this peer to join: at its API port, through a witness, or on a connection that this peer opens to
 * them.
 */
import { once } from 'node:events';
import { connect, isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { badRequest } from '../../api/errors.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { TlsMaterial } from '../../base/tls.js';
import type { Mesh } from '../mesh.js';
import type { MachineAddress } from '../../platform/host/machine-address.js';
import { formatHostPort, parseHostPort, type HostPort } from '../../p2p/libp2p/address.js';
import type { MeshPeer } from '../../p2p/peer-mesh.js';
import type { PeerId } from '../../p2p/transport.js';
import { parseJoinRequest, type PeerAddress } from '../../security/ca/join-protocol.js';
import type { JoinAnswer } from '../../security/ca/join-server.js';
import { JOIN_PROTOCOL, MAX_JOINS } from './join-forwarder.js';
import type { AddressSettings } from './machine-names.js';

/** Timing for `--dial`, in milliseconds: the retry interval, the connect timeout, and the overall time limit. */
const REDIAL_MS = 2_000;
const CONNECT_MS = 3_000;
const DIAL_FOR_MS = 3_600_000;
const MAX_DIALLED = 16;
const MAX_TOKEN_ADDRESSES = 64;

export interface JoinsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly mesh: Pick<Mesh, 'peerMesh' | 'membership' | 'transport' | 'stopped'>;
  readonly address: Pick<MachineAddress, 'current' | 'all' | 'prefer'>;
  readonly tls: () => TlsMaterial;
  readonly handle: (body: Uint8Array, witness: boolean) => Promise<JoinAnswer>;
  /** No other peer is registered. */
  readonly isAlone: () => boolean;
}

export interface JoinsSettings extends AddressSettings {
  readonly apiPort: number;
  readonly p2pPort: number;
}

export class Joins {
  private forwarded = 0;
  /** Dial attempts by token id. */
  private readonly dialled = new Map<string, AbortController>();

  constructor(
    private readonly deps: JoinsDeps,
    private readonly config: JoinsSettings,
  ) {}

  /** Takes the joins that witnesses forward, for as long as the mesh runs. */
  listen(): void {
    this.deps.mesh.peerMesh.onStream(JOIN_PROTOCOL, (_from, stream) => {
      if (this.forwarded >= MAX_JOINS) return void stream.destroy();
      this.forwarded++;
      void this.serve(stream, this.deps.handle).finally(() => this.forwarded--);
    });
  }

  /**
   * A join at the API port. A joining machine tries this peer's own address first, so if the first one arrives at
   * another interface, that is the one to be known by.
   */
  async atApi(body: Uint8Array, witness: boolean, localAddress: string | undefined): Promise<JoinAnswer> {
    const wasAlone = this.deps.isAlone() && this.deps.mesh.membership.members().length === 1;
    const answer = await this.deps.handle(body, witness);
    if (answer.status === 200 && wasAlone) await this.deps.address.prefer(localAddress);
    return answer;
  }

  /**
   * Returns the addresses for a token: that of `--address`, then this peer's, since this peer certainly knows the
   * token. Throws an `ApiError`.
   */
  addresses(given?: string): readonly string[] {
    return apiAddresses(this.deps, this.config, given);
  }

  /** Where a machine that has joined finds the peers, this one first. */
  peers(): readonly PeerAddress[] {
    const { membership } = this.deps.mesh;
    const isSelf = ({ id }: { readonly id: string }) => Number(id === membership.self.id);
    return membership
      .members()
      .toSorted((a, b) => isSelf(b) - isSelf(a))
      .map(({ id, addresses, reachableAt = [] }) => ({ id, addresses: [...new Set([...reachableAt, ...addresses])] }));
  }

  /** Reads `HOST` or `HOST:PORT` of `--dial`. Throws an `ApiError`. */
  dialTarget(text: string): HostPort {
    const target = hostPortIn('dial', text, this.config.p2pPort);
    if (this.dialled.size >= MAX_DIALLED)
      throw badRequest(`this peer already dials ${MAX_DIALLED} machines: revoke their tokens first`);
    return target;
  }

  /** Offers that machine a connection again and again, until it has joined or the token ends. */
  dial(tokenId: string, target: HostPort, ttlMs: number): void {
    const ended = new AbortController();
    const cancel = this.deps.clock.timer(Math.min(ttlMs, DIAL_FOR_MS), () => ended.abort());
    this.dialled.set(tokenId, ended);
    void this.offer(target, AbortSignal.any([ended.signal, this.deps.mesh.stopped])).finally(() => {
      cancel();
      this.dialled.delete(tokenId);
    });
  }

  revoked(tokenId: string): void {
    this.dialled.get(tokenId)?.abort();
  }

  private async offer(target: HostPort, signal: AbortSignal): Promise<void> {
    const { clock, handle, mesh } = this.deps;
    const state = { joined: false, hurried: false };
    const join: JoinsDeps['handle'] = async (body, witness) => {
      const answer = await handle(body, witness);
      if (answer.status !== 200) return answer;
      state.joined = true;
      const id = parseJoinRequest(body, witness).peerId as PeerId;
      mesh.transport.addAddresses({ id, addresses: [formatHostPort(target)] });
      return answer;
    };
    while (!state.joined && !signal.aborted) {
      const socket = connect(target).on('error', () => undefined);
      const close = () => socket.destroy(new Error('given up'));
      signal.addEventListener('abort', close);
      const cancel = clock.timer(CONNECT_MS, close);
      const connected = await once(socket, 'connect').then(Boolean, () => false);
      cancel();
      if (connected) await this.serve(socket, join);
      signal.removeEventListener('abort', close);
      // A join takes two connections: the second follows at once.
      state.hurried = connected && !state.hurried;
      if (!state.hurried) await clock.sleep(REDIAL_MS, signal).catch(() => undefined);
    }
  }

  private async serve(connection: Duplex, join: JoinsDeps['handle']): Promise<void> {
    const { serveJoin } = await import('../../security/ca/join-endpoint.js');
    await serveJoin({ clock: this.deps.clock, tls: this.deps.tls(), join }, connection);
  }
}

/** Where this cluster's API may be reached, `given` first. Throws an `ApiError`. */
export function apiAddresses(
  { address, mesh }: Pick<JoinsDeps, 'address' | 'mesh'>,
  config: JoinsSettings,
  given?: string,
): readonly string[] {
  const { apiPort, listenAddress, tlsNames = [] } = config;
  const peers = mesh.peerMesh.peers().filter(({ liveness }) => liveness !== 'dead');
  const named = tlsNames.filter((name) => !name.includes('*'));
  const isChosen = (config.address ?? listenAddress) === undefined;
  const hosts = [address.current, ...(isChosen ? address.all : []), ...named];
  const own = hosts.map((host) => formatHostPort({ host, port: apiPort }));
  // Witnesses before the rest: where they take joins, the others cannot be reached.
  const others = peers.toSorted((a, b) => Number(b.witness) - Number(a.witness)).flatMap(joinAddressesOf);
  const first = given === undefined ? [] : [formatHostPort(hostPortIn('address', given, apiPort))];
  return [...new Set([...first, ...own, ...others])].slice(0, MAX_TOKEN_ADDRESSES);
}

/** Returns the peer's own address and those at which others see it. */
function joinAddressesOf({ witness, attributes, observedHosts }: MeshPeer): string[] {
  const { address, [witness ? 'joinPort' : 'apiPort']: port } = attributes;
  if (typeof address !== 'string' || typeof port !== 'number') return [];
  const hosts = [address, ...observedHosts].filter((host) => isIP(host) === 4 && !host.startsWith('127.'));
  return hosts.map((host) => `${host}:${port}`);
}

function hostPortIn(field: string, text: string, defaultPort: number): HostPort {
  const target = parseHostPort(text) ?? parseHostPort(`${text}:${defaultPort}`);
  if (target && target.port > 0 && /^[a-z0-9][-a-z0-9.]{0,252}$/i.test(target.host)) return target;
  throw badRequest(`${field} must be an IPv4 address or a DNS name, with or without :PORT`);
}
