/**
 * Sends, answers and forwards probes, and feeds each {@link Pair} and MTU search with the results. It knows no socket
 * and no kernel.
 *
 * A probe of a relayed path is passed on by the relay's agent, hop by hop, while the pods' packets are forwarded by its
 * kernel.
 */
import type { Clock } from '../../../base/clock.js';
import type { Carrier } from '../model.js';
import type { Endpoint } from '../wireguard/endpoints.js';
import { MtuSearch } from './mtu-search.js';
import { isRelay, relayOf, type Path } from './pair.js';
import { decodeProbe, encodeProbe, type Probe } from './probe.js';
import { ProbeSchedule } from './probe-schedule.js';
import { announcementOf, relayLegOf, type Remote } from './remote.js';

export interface ProberDeps {
  readonly clock: Clock;
  readonly remotes: ReadonlyMap<string, Remote>;
  /** May drop the packet. */
  readonly send: (to: Remote, carrier: Carrier, packet: Buffer) => void;
  /** The largest packet worth testing. */
  readonly maxMtu: (to: Remote, carrier: Carrier) => number;
  readonly endpointOf: (remote: Remote) => Endpoint | undefined;
  /** A relay sees the node at another endpoint. */
  readonly onNewEndpoint: (remote: Remote) => void;
  /** Called after anything that may have changed its path, MTU or health. */
  readonly touched: (remote: Remote) => void;
}

/** An older answer says nothing about the path now. */
const MAX_ANSWER_AGE_MS = 3_000;

const runOf = (probeKey: string | undefined) => probeKey?.slice(0, 8) ?? '';

export class Prober {
  private readonly schedule: ProbeSchedule;

  constructor(
    private readonly deps: ProberDeps,
    private readonly self: { readonly name: string; readonly probeKey: string },
  ) {
    this.schedule = new ProbeSchedule(deps.remotes);
  }

  /** Returns the nodes whose turn it was. */
  tick(): readonly Remote[] {
    const { touched } = this.deps;
    const due = this.schedule.next();
    let relays: readonly string[] | undefined;
    for (const remote of due) {
      const { pair, peer } = remote;
      const others = () => (relays ??= this.relays()).filter((name) => name !== peer.name);
      for (const path of pair.tick({ relays: others })) this.ping(remote, path);
      remote.silentTicks = remote.isRunning && !pair.works(pair.current) ? remote.silentTicks + 1 : 0;
      this.measure(remote);
      touched(remote);
    }
    return due;
  }

  /** Probes, ahead of the next tick, the paths that have not been answered yet. False if the node must wait. */
  hurry(remote: Remote): boolean {
    if (!this.schedule.isUrgent(remote)) return false;
    for (const path of remote.pair.probed) if (!remote.pair.works(path)) this.ping(remote, path);
    return true;
  }

  receive(sender: Remote, carrier: Carrier, packet: Buffer): void {
    const probe = sender.key && decodeProbe({ key: sender.key, sender: sender.peer.name, carrier }, packet);
    if (!probe) return;
    if (probe.to) {
      this.forward(sender, probe, probe.to);
      return;
    }
    const remote = probe.from ? this.deps.remotes.get(probe.from.node) : sender;
    if (!remote) return;
    const path: Path = probe.from ? `relay:${sender.peer.name}` : carrier;
    if (probe.from && (relayOf(remote.pair.current) ?? sender.peer.name) === sender.peer.name) {
      const before = remote.relayed;
      remote.relayed = { ...probe.from, by: sender.peer.name };
      // A NAT that picks random ports shows each relay another endpoint, which is no news.
      if (before?.by === sender.peer.name && before.endpoint !== probe.from.endpoint) this.deps.onNewEndpoint(remote);
    }
    if (probe.type === 'ping') this.answer(remote, path, probe);
    else this.learn(remote, path, probe);
    this.deps.touched(remote);
  }

  private answer(remote: Remote, path: Path, { sentMs, size, use }: Probe): void {
    const { pair } = remote;
    const before = pair.current;
    if (use?.run === runOf(announcementOf(remote)?.probeKey)) {
      if (relayOf(use.path) === undefined || this.deps.remotes.has(relayOf(use.path) ?? ''))
        pair.follow(use.path, use.turn);
    }
    this.post(remote, path, { type: 'pong', sentMs, size });
    // The leader need not wait for its next tick to learn that the path has come up. The follower does so only once for
    // a switch, or they would never stop.
    const isNews = pair.leads ? pair.probed.includes(path) : pair.current !== before;
    if (isNews && !pair.works(path) && size === undefined) this.ping(remote, path);
  }

  private learn(remote: Remote, path: Path, { sentMs, size }: Probe): void {
    const { pair } = remote;
    const rttMs = this.deps.clock.monotonicMs() - sentMs;
    if (!(rttMs >= 0 && rttMs <= MAX_ANSWER_AGE_MS)) return;
    if (size !== undefined) {
      if (!isRelay(path)) remote.mtus.get(path)?.answered(size);
      return;
    }
    const [before, worked] = [pair.current, pair.works(path)];
    pair.answered(path, rttMs);
    if (pair.current !== path || (before === path && worked)) return;
    if (before !== path) this.ping(remote, path);
    if (!isRelay(path)) remote.mtus.get(path)?.restart();
    this.measure(remote);
  }

  private forward(sender: Remote, probe: Probe, to: NonNullable<Probe['to']>): void {
    const target = this.deps.remotes.get(to.node);
    const [inward, outward] = [relayLegOf(sender), relayLegOf(target)];
    if (!target || target === sender || !inward || !outward) return;
    const encrypted = inward === 'wireguard' && outward === 'wireguard';
    if (to.strict && !encrypted) return;
    const mtus = [sender.mtus.get(inward)?.result, target.mtus.get(outward)?.result].filter((mtu) => mtu !== undefined);
    const from = {
      node: sender.peer.name,
      endpoint: inward === 'wireguard' ? this.deps.endpointOf(sender) : undefined,
      mtu: mtus.length > 0 ? Math.min(...mtus) : undefined,
      encrypted,
    };
    this.post(target, outward, { ...probe, size: undefined, to: undefined, from });
  }

  private measure(remote: Remote): void {
    const path = remote.pair.current;
    if (path === undefined || isRelay(path) || !remote.pair.works(path)) return;
    const max = this.deps.maxMtu(remote, path);
    const known = remote.mtus.get(path);
    const search = known?.max === max ? known : new MtuSearch(max, known?.result);
    remote.mtus.set(path, search);
    for (const size of search.tick()) this.ping(remote, path, size);
  }

  /** Nodes on other links first: one on this link is behind the same NAT. */
  private relays(): string[] {
    const rank = ({ pair }: Remote) => (pair.current === 'wireguard' ? 0 : 1);
    return [...this.deps.remotes.values()]
      .filter((remote) => !remote.isWorker && remote.pair.works(relayLegOf(remote)))
      .toSorted((a, b) => rank(a) - rank(b))
      .map(({ peer }) => peer.name);
  }

  private ping(remote: Remote, path: Path, size?: number): void {
    const { leads, current, switchCount: turn } = remote.pair;
    const use = leads && current !== undefined ? { path: current, turn, run: runOf(this.self.probeKey) } : undefined;
    this.post(remote, path, { type: 'ping', sentMs: this.deps.clock.monotonicMs(), size, use });
  }

  private post(remote: Remote, path: Path, probe: Probe): void {
    if (isRelay(path)) {
      const relay = this.deps.remotes.get(relayOf(path) ?? '');
      const leg = relayLegOf(relay);
      const to = { node: remote.peer.name, strict: remote.pair.policy.strict };
      if (relay && leg) this.post(relay, leg, { ...probe, to });
    } else if (remote.key) {
      this.deps.send(remote, path, encodeProbe({ key: remote.key, sender: this.self.name, carrier: path }, probe));
    }
  }
}
