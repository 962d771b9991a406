/**
 * The iptables rules that count and hold packets for pods. Pure.
 *
 * They are in `mangle POSTROUTING`, which every packet for a pod passes after Services are translated and after
 * NetworkPolicies have dropped what they deny. Only packets from the side that opened a connection enter the chain.
 * Rules are added and deleted one by one, because writing the chain again would reset its counters.
 */
import { requireAddress, type IpAddress, type IpFamily, ipFamilyOf } from '../../base/ip-address.js';
import { ipt, iptablesComment, type Iptables } from '../../platform/host/network-languages.js';

/** The source of probes and hooks. Pods have IPv4 addresses first, and those are probed. */
export const PROBE_SOURCE = requireAddress('169.254.115.107');

export interface PodRules {
  readonly uid: string;
  readonly addresses: readonly IpAddress[];
  /** Where new connections wait; undefined while they pass. */
  readonly queue: number | undefined;
}

export interface WantedRules {
  readonly pods: readonly PodRules[];
  /** The uids of pods whose rules stay as they are. */
  readonly untouched: ReadonlySet<string>;
}

/** A rule is known by its comment, because `iptables-save` words the rest in its own way. */
function rulesIn(saved: string) {
  return saved.split('\n').flatMap((line) => {
    const [, packets, text] = /^\[(\d+):\d+\] -A (SKEIN-SLEEP .*)$/.exec(line) ?? [];
    const name = text?.split('"')[1] ?? '';
    const [kind, uid = ''] = name.split(' ');
    return text === undefined ? [] : [{ text, name, kind, uid, packets: Number(packets) }];
  });
}

/** The packets that each pod has been sent, by its uid, in the output of `iptables-save -c`. */
export function countsIn(saved: string): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { kind, uid, packets } of rulesIn(saved))
    if (kind === 'count') counts.set(uid, (counts.get(uid) ?? 0) + packets);
  return counts;
}

function rulesOf({ uid, queue }: PodRules, address: IpAddress) {
  const rule = (kind: string, rest: Iptables): [string, Iptables] => {
    const name = `${kind} ${uid} ${address}`;
    // A health check that reaches its own pod through a Service is no client.
    return [name, ipt`-A SKEIN-SLEEP ! -s ${address} -d ${address} ${iptablesComment(name)}${rest}`];
  };
  const count = rule('count', ipt``);
  if (queue === undefined) return [count];
  const hold = ipt`-j NFQUEUE --queue-num ${queue}`;
  // The kernel may remember a UDP flow for longer than its pod stays awake, so not only new flows are held.
  return [count, rule('hold-tcp', ipt` -p tcp --syn ${hold}`), rule('hold-udp', ipt` -p udp ${hold}`)];
}

/** The input of `iptables-restore --noflush` that leads from `saved` to what is wanted; empty if nothing changes. */
export function planRules(family: IpFamily, saved: string, { pods, untouched }: WantedRules): string {
  const wanted = new Map(
    pods.flatMap((pod) =>
      pod.addresses.filter((one) => ipFamilyOf(one) === family).flatMap((one) => rulesOf(pod, one)),
    ),
  );
  const present = rulesIn(saved);
  const names = new Set(present.map(({ name }) => name));
  const surplus = present.filter(({ name, uid }) => !wanted.has(name) && !untouched.has(uid));
  const lines = surplus.map(({ text }) => `-D ${text}`);
  for (const [name, rule] of wanted) if (!names.has(name)) lines.push(rule);

  const source = family === 'IPv4' ? ipt`! -s ${PROBE_SOURCE} ` : ipt``;
  const jump = ipt`POSTROUTING ${source}-m conntrack --ctdir ORIGINAL -j SKEIN-SLEEP`;
  const [hasChain, hasJump] = [saved.includes('\n:SKEIN-SLEEP '), saved.includes(' -j SKEIN-SLEEP\n')];
  if (wanted.size > 0 || surplus.length < present.length) {
    if (!hasChain) lines.unshift(':SKEIN-SLEEP - [0:0]');
    if (!hasJump) lines.push(`-A ${jump}`);
  } else {
    if (hasJump) lines.push(`-D ${jump}`);
    if (hasChain) lines.push('-X SKEIN-SLEEP');
  }
  return lines.length === 0 ? '' : ['*mangle', ...lines, 'COMMIT', ''].join('\n');
}
