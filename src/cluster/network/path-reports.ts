/**
 * Collects every node's paths on request. The request travels over the agents' connections, so it is answered even when
 * the pod network is broken, and nothing is stored or sent between requests.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import type { Service } from '../../base/lifecycle.js';
import { compareText } from '../../base/text-order.js';
import type { NetworkReport, NodeReport, ReportedPath } from '../../api/skein/network-report.js';
import type { Member, MembershipView } from '../../p2p/membership-view.js';
import type { PeerId, Transport } from '../../p2p/transport.js';
import { attributesOf } from '../liveness.js';
import { summaryOf } from './path-summary.js';

export interface PathReportsDeps {
  readonly clock: Clock;
  readonly membership: Pick<MembershipView, 'self' | 'members'>;
  readonly transport: Pick<Transport, 'send' | 'onMessage'>;
  /** Returns this node's paths; with `test`, it tests them first. Never rejects. */
  readonly ownPaths: (test: boolean) => Promise<readonly ReportedPath[]>;
}

const CHANNEL = 'paths';
/** Time for a peer to answer, in milliseconds. */
export const ANSWER_MS = 2_000;
export const TEST_ANSWER_MS = 20_000;
const MAX_MESSAGE_BYTES = 2 ** 20;
const MAX_TEXT_CHARACTERS = 1_000;

/** Texts of other peers end up on a terminal. */
const textOf = (value: unknown) =>
  typeof value === 'string' ? value.slice(0, MAX_TEXT_CHARACTERS).replaceAll(/\p{Cc}/gu, ' ') : undefined;

function decodePath(value: unknown): ReportedPath[] {
  if (!isRecord(value)) return [];
  const [node, path, via, reason] = ['node', 'path', 'via', 'reason'].map((key) => textOf(value[key]));
  const { reachable, roundTripMs, mtu, failures } = value;
  if (node === undefined || path === undefined) return [];
  return [
    {
      node,
      path,
      encrypted: value['encrypted'] === true,
      ...(via === undefined ? {} : { via }),
      ...(reason === undefined ? {} : { reason }),
      ...(typeof reachable === 'boolean' ? { reachable } : {}),
      ...(typeof roundTripMs === 'number' && Number.isFinite(roundTripMs) ? { roundTripMs } : {}),
      ...(typeof mtu === 'number' && Number.isFinite(mtu) ? { mtu } : {}),
      ...(Array.isArray(failures) ? { failures: failures.flatMap((text) => textOf(text) ?? []) } : {}),
    },
  ];
}

function decode(bytes: Uint8Array): Readonly<Record<string, unknown>> | undefined {
  if (bytes.length > MAX_MESSAGE_BYTES) return undefined;
  try {
    const value: unknown = JSON.parse(Buffer.from(bytes).toString());
    return isRecord(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

export class PathReports implements Service {
  readonly name = 'network/reports';
  /** Pending requests, by peer and request number. */
  private readonly waiting = new Map<string, (paths: readonly ReportedPath[] | undefined) => void>();
  private asked = 0;
  private cancel: Cancel | undefined;

  constructor(private readonly deps: PathReportsDeps) {}

  start(): Promise<void> {
    this.cancel = this.deps.transport.onMessage(CHANNEL, (from, bytes) => this.receive(from, bytes));
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    for (const settle of this.waiting.values()) settle(undefined);
    return Promise.resolve();
  }

  async collect(test: boolean): Promise<NetworkReport> {
    const members = this.deps.membership.members().filter((one) => !one.witness && !attributesOf(one).displaced);
    const nodes = await Promise.all(members.map((member) => this.reportOf(member, test)));
    return { nodes: nodes.toSorted((a, b) => compareText(a.node, b.node)) };
  }

  private async reportOf(member: Member, test: boolean): Promise<NodeReport> {
    const without = (problem: string) => ({ node: member.name, paths: [], problem });
    if (member.liveness === 'dead') return without('its agent is unreachable');
    if (!summaryOf(member)) return without('it has no pod network yet');
    const isSelf = member.id === this.deps.membership.self.id;
    const paths = await (isSelf ? this.deps.ownPaths(test) : this.ask(member.id, test));
    return paths ? { node: member.name, paths } : without('its agent did not answer in time');
  }

  private ask(peer: PeerId, test: boolean): Promise<readonly ReportedPath[] | undefined> {
    const question = ++this.asked;
    const key = `${peer} ${question}`;
    return new Promise((resolve) => {
      const settle = (paths: readonly ReportedPath[] | undefined) => {
        cancel();
        this.waiting.delete(key);
        resolve(paths);
      };
      const cancel = this.deps.clock.timer(test ? TEST_ANSWER_MS : ANSWER_MS, () => settle(undefined));
      this.waiting.set(key, settle);
      if (!this.send(peer, { question, test })) settle(undefined);
    });
  }

  private receive(from: PeerId, bytes: Uint8Array): void {
    if (this.deps.membership.members().find(({ id }) => id === from)?.witness === true) return;
    const { question, test, answer, paths } = decode(bytes) ?? {};
    if (typeof question === 'number') {
      void this.deps.ownPaths(test === true).then((own) => this.send(from, { answer: question, paths: own }));
    } else if (typeof answer === 'number' && Array.isArray(paths)) {
      this.waiting.get(`${from} ${answer}`)?.(paths.flatMap(decodePath));
    }
  }

  private send(to: PeerId, message: object): boolean {
    return this.deps.transport.send(to, CHANNEL, Buffer.from(JSON.stringify(message)));
  }
}
